// Package released compares the programs with a record of release 0235e809. Its one invariant: a
// fact of the record is never lost or changed, while new facts may appear.
//
// The record is the files testdata/*.txt. A line that is not indented is a subject, mostly a shell
// command. The indented lines below it are the facts that the release has shown. The flag -record
// writes them, and must be used only with the programs of a release:
//
//	MOSIX_BIN=/path/to/release go test ./test/released -record
//
// TestTypes reads package api instead of the programs, so record it in a checkout of the release.
package released
