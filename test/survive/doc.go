// Package survive takes the host away from guests, and checks that nothing shows it. Its one
// invariant: a check passes only if home has reported a takeover, or the guest was killed while it
// was away, and the program has then ended with the right output.
//
// The tests of this package run the checks in a small size. make soak runs them in full.
package survive
