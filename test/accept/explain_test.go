package accept

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// kind is a kind of process, and the reason why it may not move.
type kind struct {
	name string
	args []string
	who  lab.As // owner of the process; user1 asks
	want string // the reason that explain must give; empty if the process may move
	goes bool   // it moves with --protect off, together with the processes that share its memory
}

// TestExplain: explain says why a process cannot move, and does not disturb it.
func TestExplain(t *testing.T) {
	bothSizes(t)
	files := build(t, "kinds")
	c := up(t, lab.Options{Name: "explain", Nodes: 2, Policy: "none", Bind: files})
	const setid = "/run/set-id"
	if _, err := c.Shell("n1", cluster.Root, fmt.Sprintf(`cp "$(command -v work-kinds)" %[1]s && chmod 4755 %[1]s`, setid)); err != nil {
		t.Fatalf("make a set-user-id program: %v", err)
	}
	kinds := []kind{
		{"shared memory of a file", []string{"work-kinds", "mapped"}, cluster.User1, eligible.SharedMemory, false},
		{"shared memory of a family", []string{"work-kinds", "shared"}, cluster.User1, eligible.SharedMemory, true},
		{"traced", []string{"work-kinds", "traced"}, cluster.User1, eligible.Traced, false},
		{"threads with different seccomp filters", []string{"work-kinds", "seccomp"}, cluster.User1, eligible.Seccomp, false},
		{"set-uid", []string{setid, "setid"}, cluster.User1, eligible.SetID, false},
		{"another user's", []string{"work-kinds", "plain"}, lab.As{User: "user2"}, eligible.NotTraceable, false},
		{"root's", []string{"work-kinds", "plain"}, cluster.Root, eligible.Privileged, false},
	}
	for _, k := range kinds {
		why, err := explainKind(c, k)
		if err != nil {
			t.Fatalf("%s: %v", k.name, err)
		}
		t.Logf("%s: %s", k.name, why)
	}
	if _, err := explainKind(c, kind{"plain", []string{"work-kinds", "plain"}, cluster.User1, "", false}); err != nil {
		t.Fatalf("a process that may move: %v", err)
	}
	for _, r := range []struct{ name, want string }{{"kernel thread", eligible.KernelThread}, {"device mapping", eligible.DeviceMapping}} {
		why, err := recorded(r.want)
		if err != nil {
			t.Fatalf("%s, recorded: %v", r.name, err)
		}
		t.Logf("%s (recorded /proc): %s", r.name, why)
	}
}

// explainKind starts a process of kind k. user1 and root ask why it may not move, and user1 tries
// to move it. The process must not notice.
func explainKind(c *cluster.Cluster, k kind) (string, error) {
	said := &lineReader{each: func(string) {}}
	cmd := c.Command("n1", k.who, k.args[0], k.args[1:]...)
	cmd.Stderr = said
	if err := cmd.Start(); err != nil {
		return "", err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	defer func() {
		_ = cmd.Signal(9) // it may have ended
		<-ended
	}()
	pid := 0
	if _, ok := wait.Until(wait.Patience, func() bool {
		_, err := fmt.Sscanf(said.String(), "pid %d", &pid)
		return err == nil
	}); !ok {
		return "", fmt.Errorf("it did not start: %q", said.String())
	}
	time.Sleep(100 * time.Millisecond) // until it waits

	why := ""
	for _, asker := range []lab.As{cluster.User1, cluster.Root} {
		var e api.Explanation
		if err := c.Mosixctl("n1", asker, &e, "explain", fmt.Sprint(pid)); err != nil {
			// A user may not ask about another user's process. That refusal counts as a reason.
			if asker.User == "root" || k.want != eligible.NotTraceable && k.want != eligible.Privileged {
				return "", err
			}
			why = err.Error()
			continue
		}
		if (k.want == "") != e.Movable && asker.User != "root" {
			return "", fmt.Errorf("asked by %s: movable: %v, %v", asker.User, e.Movable, e.Refusals)
		}
		if k.want == "" {
			continue
		}
		if asker.User == "root" && k.want == eligible.NotTraceable {
			continue // root may trace it
		}
		sentence, err := hasReason(e.Refusals, k.want)
		if err != nil && asker.User != "root" && k.want == eligible.Privileged {
			sentence, err = hasReason(e.Refusals, eligible.NotTraceable)
		}
		if err != nil {
			return "", fmt.Errorf("asked by %s: %w", asker.User, err)
		}
		if why == "" || asker.User != "root" {
			why = sentence
		}
	}
	if k.want != "" {
		r, err := c.Migrate("n1", cluster.User1, pid, "n2", "--protect=off")
		if err != nil {
			return "", err
		}
		due := api.ResultRefused
		if k.goes {
			due = api.ResultMoved
		}
		if r.Result != due {
			return "", fmt.Errorf("the move was %s, want %s: %v %s", r.Result, due, r.Refusals, r.Error)
		}
	}
	time.Sleep(100 * time.Millisecond)
	select {
	case err := <-ended:
		ended <- err
		return "", fmt.Errorf("it ended: %v; it says %q", err, said.String())
	default:
	}
	if strings.Contains(said.String(), "disturbed") {
		return "", fmt.Errorf("it was disturbed: %q", said.String())
	}
	return why, nil
}

// hasReason returns the text of the reason want, which must be a whole sentence.
func hasReason(rs image.Refusals, want string) (string, error) {
	for _, r := range rs {
		if r.What == want {
			if len(strings.Fields(r.Why)) < 4 {
				return "", fmt.Errorf("the text of the reason %s is not a sentence: %q", want, r.Why)
			}
			return r.String(), nil
		}
	}
	return "", fmt.Errorf("the reasons are %v, and %s is missing", rs, want)
}

// recorded looks for a recorded process in the testdata folders for which explain gives the reason
// want.
func recorded(want string) (string, error) {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return "", err
	}
	var others []string
	for _, room := range []string{"internal/procfs", "migrator/eligible"} {
		fs := procfs.FS{Root: filepath.Join(root, room, "testdata", "proc")}
		pids, err := fs.PIDs()
		if err != nil {
			return "", err
		}
		for _, pid := range pids {
			f, err := eligible.Gather(fs, pid, eligible.Options{Thorough: true})
			if err != nil {
				return "", fmt.Errorf("process %d: %w", pid, err)
			}
			rs := eligible.Judge(f, eligible.OwnerOf(f), nil)
			if why, err := hasReason(rs, want); err == nil {
				return why, nil
			}
			others = append(others, fmt.Sprintf("%d: %v", pid, rs))
		}
	}
	return "", fmt.Errorf("no recorded process has that reason: %s", strings.Join(others, "; "))
}
