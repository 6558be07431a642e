package wait

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestStalledLookIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		looks := 0
		_, done := Until(time.Second, func() bool {
			time.Sleep(time.Minute)
			looks++
			return looks == 2
		})
		if !done {
			t.Error("the wait has missed an event that came during its first look")
		}
	})
}

func TestWaitInVain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, looks := time.Now(), 0
		err := Err("rain", func() bool {
			looks++
			return false
		})
		if err == nil || !strings.Contains(err.Error(), "rain") {
			t.Errorf("the error %v does not name the event", err)
		}
		if took := time.Since(began); took.Truncate(time.Second) != Patience || looks > 1000 {
			t.Errorf("%d looks in %v", looks, took)
		}
	})
}

func TestMatchReturnsTheFirstMatch(t *testing.T) {
	n := 0
	got := Match(t, `^\d\d$`, func() string {
		n++
		return strconv.Itoa(n)
	})
	if got != "10" {
		t.Errorf("got %q", got)
	}
}
