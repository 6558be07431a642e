package outage

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/godbus/dbus/v5/prop"

	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
)

// reloadWith gives the agent of n1 more keys, with the command that systemctl reload runs.
func reloadWith(t *testing.T, c *cluster.Cluster, keys string) {
	t.Helper()
	asRoot(t, c, "n1", fmt.Sprintf(`cd %s/state && mkdir -p conf.d && echo "%s" >conf.d/site.toml && mosixctl agent reload --config $PWD/mosixd.toml`, lab.Root, keys))
}

func TestReloadOwnerAndRules(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "reload-owner", Nodes: 1})
	asRoot(t, c, "n1", "[ ! -d /dev/input ] || mount -t tmpfs none /dev/input") // hides the keyboard of this machine
	login := nodeLogind(t, c, "n1", time.Minute)
	login.logIn("user1", 1000, "seat0")
	_, err := prop.Export(login.conn, loginPath+"/session/c0", prop.Map{login1 + ".Session": {"Class": {Value: "user"}, "Active": {Value: true},
		"Type": {Value: "tty"}, "IdleSinceHint": {Value: uint64(time.Now().Add(-time.Hour).UnixMicro())}}})
	if err != nil {
		t.Fatal(err)
	}
	asRoot(t, c, "n1", `printf '[[rule]]\ncommand = "sl*p"\nmove = "never"\n' >/tmp/rules.toml`)
	for _, step := range []struct{ keys, command, want string }{
		{"owner = 'auto'", "owner", `"present":false,"why":"user1 has an active session`},
		{"owner = 'auto'\nowner_idle = '2h'", "owner", `"present":true`},
		{"owner = 'none'\nowner_idle = '2h'", "owner", `"present":false`},
		{"rules = '/tmp/rules.toml'", fmt.Sprint("explain ", sleeper(t, c, "n1")), "sl*p"},
	} {
		reloadWith(t, c, step.keys)
		shows(t, c, "n1", "mosixctl "+step.command+" --json", step.want)
	}
}

func TestReloadLimitsOfKernel(t *testing.T) {
	cluster.Parallel(t)
	// The agent limits only a group that it has made, below the root of a hierarchy.
	c := cluster.Start(t, lab.Options{Name: "reload-limits", Nodes: 1, CPUs: []float64{1}, Memory: 512 << 20, NoAgents: true,
		Configure: func(_ id.Node, c *config.Config) { c.Cgroup = nil }})
	roots, err := cgroup.Find()
	if err != nil {
		t.Fatal(err)
	}
	// The agent gets the node's groups as its roots, so its group goes away with the lab.
	mounts := ""
	for _, dir := range c.Nodes()[0].Guests {
		for _, root := range []string{roots["cpu"].Path, roots["memory"].Path} {
			if strings.HasPrefix(dir, root+"/") {
				mounts += "mount --bind " + dir + " " + root + "; "
				break
			}
		}
	}
	agent := asRoot(t, c, "n1", "cd "+lab.Root+"/state; unshare -m sh -ec '"+mounts+"exec mosixd --config $PWD/mosixd.toml' >agent.log 2>&1 & echo $!")
	shows(t, c, "n1", "mosixctl owner --json || true", `"present"`)
	for _, step := range []struct{ keys, v1, v2 string }{
		{"guests = { cpus = 0.5, memory = '64MiB' }", "10000", "10000 20000\n67108864"},
		{"", "-1", "max 20000\nmax"},
	} {
		reloadWith(t, c, step.keys)
		files, want := "cpu.cfs_quota_us", step.v1
		if roots["cpu"].V2 {
			files, want = "cpu.max memory.high", step.v2
		}
		if got := asRoot(t, c, "n1", "cd /proc/"+agent+"/root"+roots["cpu"].Path+"/mosix-n1 && cat "+files); got != want {
			t.Errorf("with %q, %s is %q, want %q", step.keys, files, got, want)
		}
	}
}
