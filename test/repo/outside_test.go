package repo_test

import (
	"os"
	"os/exec"
	"testing"

	// With these imports, Go's test cache notices a change of the two packages.
	_ "mosix/balancer"
	_ "mosix/gossip"
)

// Another module can name every type that gossip and balancer need, by the steps in docs/bindings.md.
func TestUseFromAnotherModule(t *testing.T) {
	inRoot(t)
	run := exec.Command("go", "run", ".")
	run.Dir, run.Env = "test/usage/testdata/outside", append(os.Environ(), "GOPROXY=off", "GOWORK=off")
	if out, err := run.CombinedOutput(); err != nil || string(out) != "4711@n1 goes to n2\n" {
		t.Errorf("%v: %s", err, out)
	}
}
