// Package accept has the acceptance tests. Its one invariant: a test passes only by what real
// commands have just done in a real lab.
//
// The tests have two sizes. make soak runs all of them in full, with time limits. make test runs
// those that call bothSizes, small and without time limits.
package accept
