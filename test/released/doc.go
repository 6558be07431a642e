// Package released compares the programs with a record of release 0.5. Its one invariant: a fact of the
// record is lost or changed only by a break that CHANGELOG.md names, while new facts may appear.
//
// The record is the files testdata/*.txt. A line that is not indented is a subject, mostly a shell
// command. The indented lines below it are the facts that the release has shown. The subjects are what
// the manual names. So the flags of sim and bench, and the routes that only mosixctl uses, are free to change.
//
// testdata/files-RELEASE has the state directories, queues and saved jobs that a release has written.
// These stay for every release, and state-RELEASE.txt opens them.
//
// The flag -record replaces the facts, and must be used only with the programs of a release:
//
//	MOSIX_BIN=/path/to/release go test -run . ./test/released -record
//
// Afterwards read the diff, and add to byChance the keys that an answer does not always have.
package released
