package accept

import (
	"os"
	"testing"

	"mosix/test/conformance"
)

// TestUnbrokenMutant is the control for TestMutations of test/conformance. With the same agent, but
// no broken row, the same cases must pass.
func TestUnbrokenMutant(t *testing.T) {
	onlyFull(t)
	dir := t.TempDir()
	must(t, os.Chmod(dir, 0o755))
	s, err := conformance.Build(dir)
	must(t, err)
	agent, err := conformance.BuildMutant(uninterrupted, dir)
	must(t, err)
	wrong, err := s.Notice(uninterrupted, agent, "")
	must(t, err)
	for _, m := range conformance.Mutations() {
		if wrong[m.Row] != "" {
			t.Errorf("%s fails although no row is broken: %s", m.Case, wrong[m.Row])
		}
	}
}
