// Package soak tells a test whether make soak runs it, with which seed, and for how long. Its one
// invariant: a test that make test leaves out counts as skipped, and names the command that runs it.
package soak

import (
	"cmp"
	"os"
	"strconv"
	"testing"
	"time"
)

// Full reports whether tests run in their full size, and with their time limits.
func Full() bool { return os.Getenv("MOSIX_SOAK") == "1" }

// Only skips t, unless make soak runs it. part is the part of make soak that has the test.
func Only(t testing.TB, part string) {
	t.Helper()
	if !Full() {
		t.Skipf("make soak PARTS=%s runs it", part)
	}
}

// Size returns small in make test, and full in make soak.
func Size[T any](small, full T) T {
	if Full() {
		return full
	}
	return small
}

// Seed logs and returns the SEED of make soak. In make test it is 1.
func Seed(t testing.TB) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("MOSIX_TEST_SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatal("MOSIX_TEST_SEED: ", err)
	}
	t.Logf("MOSIX_TEST_SEED=%d", seed)
	return seed
}

// Duration returns the DURATION of make soak: how long a test without a natural end runs.
func Duration(t testing.TB) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(cmp.Or(os.Getenv("MOSIX_SOAK_DURATION"), "30m"))
	if err != nil {
		t.Fatal("MOSIX_SOAK_DURATION: ", err)
	}
	return d
}
