// Package wait lets a test wait for an event that it can only poll. Its one invariant: a wait ends
// in vain only after a look that began past its limit, so a stalled test cannot miss the event.
package wait

import (
	"fmt"
	"regexp"
	"testing"
	"time"
)

// Patience is the limit of For, Err and Match. It only ends a test that hangs, and is no claim
// about speed.
const Patience = 3 * time.Minute

// Until polls ok until it returns true, or until limit has passed. It returns the elapsed time and
// the last result.
func Until(limit time.Duration, ok func() bool) (time.Duration, bool) {
	began := time.Now()
	for {
		before := time.Since(began)
		done := ok()
		after := time.Since(began)
		if done || before >= limit {
			return after, done
		}
		time.Sleep(pause(after, after-before))
	}
}

// pause returns the time between two looks. It grows with the wait, and with the duration of a
// look: one that starts a program competes with the awaited work for a processor.
func pause(waited, look time.Duration) time.Duration {
	const shortest, longest = 100 * time.Microsecond, 250 * time.Millisecond
	return min(shortest+waited/20+look, longest)
}

// Err polls ok until it returns true. After Patience it returns an error that names the event what.
func Err(what string, ok func() bool) error {
	if _, done := Until(Patience, ok); !done {
		return fmt.Errorf("waited %v in vain: %s", Patience, what)
	}
	return nil
}

// For is Err, but ends the test t with the error.
func For(t testing.TB, what string, ok func() bool) {
	t.Helper()
	if err := Err(what, ok); err != nil {
		t.Fatal(err)
	}
}

// Match polls get until its result matches the regular expression want, and returns that result.
// After Patience it ends the test t, and prints the last result.
func Match(t testing.TB, want string, get func() string) (got string) {
	t.Helper()
	pattern := regexp.MustCompile(want)
	err := Err(want, func() bool {
		got = get()
		return pattern.MatchString(got)
	})
	if err != nil {
		t.Fatalf("%v; got:\n%s", err, got)
	}
	return got
}
