package usage

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"mosix/internal/protocol"
	"mosix/internal/stub"
	"mosix/lab"
	"mosix/test/cluster"
)

// TestNodeOfAnotherVersion: it is a member and takes commands, but does not count, and exchanges no process.
// TestUpgrade does the same with a released agent.
func TestNodeOfAnotherVersion(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "version", Nodes: 2})
	restart := func() {
		_, err := c.AgentStop("n2")
		check(t, err)
		_, err = c.AgentStart("n2")
		check(t, err)
	}
	check(t, c.Arm("n2", "agent-of-next-version error"))
	restart()
	n1, n2 := userOn(t, c, "n1"), userOn(t, c, "n2")
	pid := n1.sleeper("job")
	n1.expectOtherVersion("n2", pid)
	n2.expectOtherVersion("n1", n2.sleeper("job"))

	check(t, c.Disarm("n2"))
	restart()
	n1.await("mosixctl status", `n2 +alive +\d`)
	n1.await("mosixctl migrate "+pid+" n2", `moved from`)
}

// expectOtherVersion checks what the node of l says about the node other, and about its own process pid.
func (l login) expectOtherVersion(other, pid string) {
	l.t.Helper()
	why := fmt.Sprintf(`between\s+%s\s+and\s+[\w,\s]*%s[\w,\s]*because\s+their\s+versions\s+of\s+mosix\s+differ`, l.node, other)
	l.await("mosixctl status", `(?s)`+other+` +other-version +- +- .*`+why) // without a load, nothing counts it
	l.expect("mosixctl status --json", 0, `"state":"other-version"`)
	l.await("mosixctl cluster nodes", other+` +other-version .* now +v0\.`)
	l.expect("mosixctl doctor", 1, `PROBLEM +No process moves\s+`+why)
	l.expect("mosixctl why-not "+pid, 0, `version +No process moves `+why)
	l.expect("mosixctl migrate "+pid+" "+other, 3, why)
	l.expect("mosixctl rehome "+pid+" "+other, 3, why)
}

// TestProcessStaysAway: an agent ends before its process is at home. agent stop says so, and only an
// agent of the same version starts.
func TestProcessStaysAway(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "staysaway", Nodes: 2})
	u := userOn(t, c, "n1")
	pid := u.sleeper("job")
	u.run("mosixctl migrate --protect off " + pid + " n2") // home must not continue from a copy
	_, err := c.AgentKill("n1")
	check(t, err)
	const config = " --config " + lab.Root + "/state/mosixd.toml"
	u.root().expect("mosixctl agent stop"+config, 1, `wait for it: PID `+pid+` \(away\)\.`)

	setRegionVersion(t, c, pid, protocol.Version-1)
	u.root().expect("rm /run/mosix/version; mosixd"+config, 1, `another version of mosixd .*: PID `+pid+` \(away\)\. Run that version`)
	setRegionVersion(t, c, pid, protocol.Version)
	_, err = c.AgentStart("n1")
	check(t, err)
	u.await("mosixctl migrate "+pid+" home", `moved from`)
	u.root().run("mosixctl agent stop" + config)
}

// TestForgedRegionStopsNoAgent: a user can write into the region of their process.
func TestForgedRegionStopsNoAgent(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "forged", Nodes: 2})
	c.ExpectErrors("cannot read the region of a process")
	u := userOn(t, c, "n1")
	pid := u.sleeper("job")
	u.run("mosixctl migrate " + pid + " n2")
	_, err := c.AgentKill("n1")
	check(t, err)
	setRegionVersion(t, c, pid, protocol.Version-1)
	_, err = c.AgentStart("n1")
	check(t, err)
	check(t, c.WaitAgent("n1", patience))
}

// setRegionVersion changes the header in the region of a shadow on n1.
func setRegionVersion(t *testing.T, c *cluster.Cluster, pid string, version uint32) {
	t.Helper()
	inner, err := strconv.Atoi(pid)
	check(t, err)
	outer, err := c.HostPID("n1", inner)
	check(t, err)
	paths, err := filepath.Glob(fmt.Sprintf("/proc/%d/map_files/%x-*", outer, uint64(stub.Base)))
	if len(paths) != 1 {
		t.Fatalf("process %s has the regions %q: %v", pid, paths, err)
	}
	f, err := os.OpenFile(paths[0], os.O_WRONLY, 0)
	check(t, err)
	defer f.Close()
	const afterMagic = stub.HeaderOff + 8
	_, err = f.WriteAt(binary.LittleEndian.AppendUint32(nil, version), afterMagic)
	check(t, err)
}
