// Package heavy marks the tests that take long or need large programs. Its one invariant: a heavy
// test that does not run counts as skipped, and names the command that runs it.
package heavy

import (
	"flag"
	"os"
	"testing"

	"mosix/test/soak"
)

// Env is the environment variable with which make lets all heavy tests run.
const Env = "MOSIX_TEST_HEAVY"

// Test skips t, unless make runs the heavy tests, or the flag -run or -bench has selected t.
//
// Outside the packages of cluster tests, heavy.Test(t) must be the first statement of a function
// TestName. The Makefile finds the test by that.
func Test(t testing.TB) {
	t.Helper()
	if os.Getenv(Env) != "1" && !soak.Full() && !isSet("test.run") && !isSet("test.bench") {
		t.Skip("a heavy test: tools/test full runs it, and so does go test -run NAME")
	}
}

func isSet(name string) bool { return flag.Lookup(name).Value.String() != "" }
