package released

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/release"
)

func TestProgramsNameTheirRelease(t *testing.T) {
	t.Parallel()
	for _, program := range []string{"mosixd", "mosixctl"} {
		got, err := command{program, "--version"}.output(t)
		if want := program + " version v" + release.Number + "."; err != nil || !strings.HasPrefix(got, want) {
			t.Errorf("got %q, %v; want %s…", got, err, want)
		}
	}
}

func TestManualListsTheRelease(t *testing.T) {
	if !strings.Contains(readFile(t, "../../docs/install.md"), "\n| "+release.Number+" | this tree |\n") {
		t.Errorf("the table of releases in docs/install.md lacks %s", release.Number)
	}
}

// TestPackageIsAnUpgrade compares the version that nfpm gets with the highest of the form that 0.4 has.
func TestPackageIsAnUpgrade(t *testing.T) {
	for _, program := range []string{"make", "dpkg"} {
		_, err := exec.LookPath(program)
		feature.Unless(t, err)
	}
	c := exec.Command("sh", "-exc", `epoch=$(sed -n 's/^epoch: //p' packaging/nfpm.yaml)
		version=$(make -s --eval 'print-version: ; @echo $(VERSION)' print-version)
		dpkg --compare-versions "$version" ge "$0"
		dpkg --compare-versions "${epoch:-0}:$version" gt 0.99991231.235959+gf157ceb8`, release.Number)
	c.Dir = "../.."
	c.Env = []string{"PATH=" + os.Getenv("PATH")}
	if out, err := c.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
