package survive

import (
	"bufio"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestUsersWithIDsOfDens: the jobs of a user from a directory service, and of a user with the very ID of a
// guest, survive the crash of both agents. That guest does not belong to this user.
func TestUsersWithIDsOfDens(t *testing.T) {
	need(t, "setpriv", "perl")
	s, err := Up(lab.Options{Name: "ids"})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	as := func(node id.Node, uid uint32, words ...string) *lab.Cmd {
		return s.Command(node, cluster.Root, "setpriv", append([]string{fmt.Sprint("--reuid=", uid), fmt.Sprint("--regid=", uid), "--clear-groups"}, words...)...)
	}
	move := func(home id.Node, pid int, to string) {
		t.Helper()
		if r, err := s.Migrate(home, cluster.Root, pid, to); err != nil || r.Result != api.ResultMoved {
			t.Fatalf("process %d of %s does not move to %s: %+v, %v\n%s", pid, home, to, r, err, s.says(home, pid))
		}
	}
	start := func(home id.Node, uid uint32, host string) int {
		cmd := as(home, uid, "sh", "-c", `exec perl -e "$0"`, `$| = 1; print "\n"; sleep 1000`)
		pipe, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		_, err = bufio.NewReader(pipe).ReadString('\n')
		must(t, err)
		t.Cleanup(func() { runtime.KeepAlive(cmd) }) // the lab hangs up on a collected command
		move(home, cmd.PID(), host)
		return cmd.PID()
	}
	jobs := map[id.Node]int{"n1": start("n1", 1700201104, "n2")} // an ID that a keeper could have
	all := s.Processes("n2")
	guest, err := procfs.Default.Status(all[slices.IndexFunc(all, Process.Guest)].PID)
	must(t, err)
	jobs["n2"] = start("n2", guest.UID.Real, "n1")
	out, err := as("n2", guest.UID.Real, "sh", "-c", fmt.Sprintf("mosixctl checkpoint %d /tmp/saved 2>&1", guest.NSPID[len(guest.NSPID)-2])).Output()
	if err == nil || !strings.Contains(string(out), "ask on its home node") {
		t.Errorf("the user with the ID of a guest asks for its checkpoint: %s, %v", out, err)
	}
	for node := range jobs {
		_, err := s.AgentKill(node)
		must(t, err)
		must(t, s.StartAgent(node))
		must(t, wait.Err("the adoption on "+string(node), func() bool {
			p, err := s.Process(node, jobs[node])
			return err == nil && p.State == api.ProcessAway
		}))
	}
	for node, pid := range jobs {
		move(node, pid, "home")
	}
}
