package workloads

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/test/cluster"
)

// builtCheckout returns a directory with tools/demo and mosixctl, which all users can read. There the
// script installs and builds nothing, and sudo refuses.
func builtCheckout(t *testing.T) string {
	t.Helper()
	root, err := cluster.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	bin, err := cluster.Programs()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	fill := exec.Command("sh", "-ec", `
		mkdir bin
		cp -r "$1/tools" "$1/go.mod" .
		cp "$2/mosixctl" bin
		echo 'need_packages() { :; }; need_go() { GO=true; }; sudo() { false; }' >>tools/setup.bash
		chmod -R a+rX ..`, "sh", root, bin)
	fill.Dir = dir
	if out, err := fill.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// Without a right, mosixctl demo refuses. tools/demo names the right before it builds, and shows a simulation.
func TestDemoWithoutRights(t *testing.T) {
	cluster.Need(t)
	feature.Need(t, feature.CPUQuota)
	dir := builtCheckout(t)
	const readOnly = `for m in $(findmnt -nlo TARGET -t cgroup,cgroup2); do mount -o remount,bind,ro $m; done; exec "$@"`
	for _, c := range []struct{ name, wrapper, missing, advice string }{
		{"user", "setpriv --reuid=65534 --regid=65534 --clear-groups", "root,", "virtual machine"},
		{"container", "setpriv --bounding-set=-net_admin --inh-caps=-all", "CAP_NET_ADMIN", "--privileged"},
		{"read-only cgroups", "unshare --mount sh -ec '" + readOnly + "' sh", "read-only", "--privileged"},
	} {
		t.Run(c.name, func(t *testing.T) {
			run := func(line string, want int) string {
				t.Helper()
				cmd := exec.Command("sh", "-c", c.wrapper+" "+line)
				cmd.Dir = dir
				cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=/nonexistent"}
				out, err := cmd.CombinedOutput()
				if cmd.ProcessState.ExitCode() != want {
					t.Fatalf("%s: %v, want status %d:\n%s", line, err, want, out)
				}
				return string(out)
			}
			refusal := run("bin/mosixctl demo", 1)
			before, after, _ := strings.Cut(run("tools/demo", 0), "building")
			for _, text := range []string{refusal, before} {
				if !strings.Contains(text, c.missing) || !strings.Contains(text, c.advice) {
					t.Errorf("want %q and %q in:\n%s", c.missing, c.advice, text)
				}
			}
			for _, want := range []string{refusal, "SIMULATION", "simulated seconds"} {
				if !strings.Contains(after, want) {
					t.Errorf("want %q in:\n%s", want, after)
				}
			}
			run("tools/demo --check", 1)
			run("tools/demo --feed 1h", 2)
		})
	}
}
