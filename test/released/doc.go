// Package released compares the programs with a record of releases 0.3 and 0.4. Its one invariant: a
// fact of the record is never lost or changed, while new facts may appear.
//
// The record is the files testdata/*.txt. A line that is not indented is a subject, mostly a shell
// command. The indented lines below it are the facts that 0.3 has shown, or the release that their
// comment names. testdata/files-RELEASE has state directories and saved jobs that a release has written.
// The flag -record only adds facts, and must be used only with the programs of a release:
//
//	MOSIX_BIN=/path/to/release go test -run . ./test/released -record 0.4
//
// TestTypes reads package api instead of the programs, so record it in a checkout of the release.
package released
