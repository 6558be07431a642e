package home

import (
	"testing"
	"time"
)

// TestDenialIsForgotten: after a host has attached again, its earlier denial must not shorten the
// wait in the next outage.
func TestDenialIsForgotten(t *testing.T) {
	q := inquiry{missing: time.Now().Add(-2 * inquiryTwice)}
	q.begin(&away{region: page(t, there, 0, time.Minute), within: time.Now().Add(time.Hour)})
	if !q.missing.IsZero() || q.busy.Load() {
		t.Errorf("denied since %v, busy %v; want neither", q.missing, q.busy.Load())
	}
}
