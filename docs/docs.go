// Package docs gives the manual to the program that writes the manual pages. Its one invariant: a
// manual page has no text of its own that could differ from these files.
package docs

import _ "embed" // needed for the embed directive below

// Operations is the text of operations.md.
//
//go:embed operations.md
var Operations string
