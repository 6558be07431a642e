// Package docs gives the manual to the program that writes the manual pages. Its one invariant: a
// manual page has no text of its own that could differ from these files.
package docs

import _ "embed" // needed for the embed directives below

// Configuration is the text of configuration.md.
//
//go:embed configuration.md
var Configuration string

// Usage is the text of usage.md.
//
//go:embed usage.md
var Usage string
