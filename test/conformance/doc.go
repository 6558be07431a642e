// Package conformance has small C programs that check behaviour documented by POSIX and Linux, one
// behaviour in each case. Every case runs natively, at home on a node, away from home, and while it
// is moved all the time. Its one invariant: a case reports by itself whether it passes, and does
// not know whether it is moved. So it demands the same everywhere.
//
// The programs are in testdata/c, one for each group of subjects. case.h says how to write a case.
// A case that fails once fails the run, unless it is in the table known. If a case of that table
// passes in make soak, its line must be removed. To prove that the cases find errors, mutations
// break rows of the system-call table. A case must stay on its host, unless homeward.go lists it.
package conformance
