package usage

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestMPIJob: a job of Open MPI with its defaults moves as a whole, and its ranks exchange messages on
// the host.
func TestMPIJob(t *testing.T) {
	t.Parallel()
	need(t, "mpicc", "mpirun")
	ring := filepath.Join(t.TempDir(), "ring")
	if out, err := exec.Command("mpicc", "-O2", "-o", ring, "testdata/ring.c").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	// With mosixctl run, the launcher shares no files with its ranks, and stays at home.
	t.Run("defaults", func(t *testing.T) { moveJob(t, ring, "", "", "ring", "mpirun") })
	t.Run("home restarts", func(t *testing.T) { moveJob(t, ring, "", "n1", "ring", "mpirun") })
	t.Run("run", func(t *testing.T) { moveJob(t, ring, "mosixctl run --on home --", "n2", "ring") })
}

// moveJob starts ring below the command prefix. The processes with the given names must move together.
// At the end another process opens a file of the job. The node absent, if set, has no agent then.
func moveJob(t *testing.T, ring, prefix string, absent id.Node, names ...string) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "mpi", Nodes: 3, Bind: []string{ring}})
	do := func(format string, args ...any) string {
		t.Helper()
		out, _ := runScript(t, c, cluster.User1, format, args...)
		return out
	}
	do("touch out; (%s mpirun --oversubscribe -np 2 ring; echo status $?) >out 2>&1 </dev/null &", prefix)
	advances := func() {
		t.Helper()
		lines := func() int { n, _ := strconv.Atoi(do("wc -l <out")); return n }
		before := lines()
		if _, ok := wait.Until(patience, func() bool { return lines() > before+20 }); !ok {
			t.Fatalf("the job does not advance: %s", do("tail out"))
		}
	}
	advances()
	job := strings.Fields(do("for name in %s; do pgrep -x $name; done", strings.Join(names, " ")))
	all := func(state string) bool {
		for _, pid := range job {
			n, _ := strconv.Atoi(pid)
			if p, _ := c.Process("n1", n); p.State != state {
				return false
			}
		}
		return len(job) == len(names)+1
	}
	rank, _ := strconv.Atoi(job[0])
	if r, _ := c.Migrate("n1", cluster.User1, rank, "n2", "--alone"); r.Result != api.ResultRefused {
		t.Fatalf("a rank leaves alone: %+v", r)
	}
	advice := fmt.Sprintf("mosixctl migrate --protect off %d n2", rank)
	if r, _ := c.Migrate("n1", cluster.User1, rank, "n2"); r.Result != api.ResultRefused || !strings.Contains(r.Refusals.String(), advice) {
		t.Fatalf("want a refusal that says %q: %+v", advice, r)
	}
	for _, to := range []string{"n2", "n3", "home", "n2"} {
		do("mosixctl migrate --protect off %d %s", rank, to)
		if advances(); to != "home" && !all(api.ProcessAway) {
			t.Fatalf("the job has not stayed on %s\n%s", to, c.Says(rank))
		}
	}
	withoutAgent := func(node id.Node, command string) {
		t.Helper()
		_, err := c.AgentKill(node)
		check(t, err)
		do("%s", command)
		_, err = c.AgentStart(node)
		check(t, err)
	}
	withoutAgent("n2", ":")
	advances()

	const open = "set /dev/shm/vader_segment*; sleep 600 <$1 >&- 2>&- &" // home's copy of this file is old
	if absent != "" {
		withoutAgent(absent, open+" sleep 1") // home reacts to an open after 200 ms
	} else {
		do(open)
	}
	if _, ok := wait.Until(patience, func() bool { return all(api.ProcessHome) }); !ok {
		t.Errorf("the job stays away while another process has its file open\n%s", c.Says(rank))
	}
	do("touch stop")
	wait.Until(patience, func() bool { return strings.Contains(do("tail -1 out"), "status") })
	if got, want := do("grep -v ^round out"), "status 0"; got != want {
		t.Errorf("the job says %q, want %q", got, want)
	}
}

// TestMPIFiles: the files that Open MPI makes for MPI-IO move with the job. A file that the program
// itself maps for writing keeps the job at home.
func TestMPIFiles(t *testing.T) {
	cluster.Parallel(t)
	need(t, "mpicc", "mpirun")
	program := filepath.Join(t.TempDir(), "sharedfp")
	if out, err := exec.Command("mpicc", "-O2", "-o", program, "testdata/sharedfp.c").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	c := cluster.Start(t, lab.Options{Name: "mpiio", Nodes: 2, Policy: "none", Bind: []string{program}})
	for _, tc := range []struct{ env, arg, want string }{
		{"", "", api.ResultMoved},
		{"OMPI_MCA_btl=tcp,self OMPI_MCA_btl_tcp_if_include=lo", "", api.ResultMoved},
		{"", "own", api.ResultRefused},
	} {
		await := func(script string) (out string) {
			t.Helper()
			if _, ok := wait.Until(patience, func() bool { out, _ = c.Shell("n1", cluster.User1, script); return out != "" }); !ok {
				log, _ := c.Shell("n1", cluster.User1, "cat out")
				t.Fatalf("%+v: %s prints nothing; the job says %q", tc, script, log)
			}
			return out
		}
		await("rm -f go result; : >out; (" + tc.env + " mpirun --oversubscribe --mca mpi_yield_when_idle 1 -np 2 sharedfp " + tc.arg + "; echo status $?) >out 2>&1 </dev/null & echo started")
		rank, _ := strconv.Atoi(await("sed -n 's/^ready //p' out"))
		if r, err := c.Migrate("n1", cluster.User1, rank, "n2", "--protect=off"); err != nil || r.Result != tc.want {
			t.Errorf("%+v: %+v, %v", tc, r, err)
		}
		// Each write takes its place from the shared file pointer, so none may replace another.
		if got := await("touch go; grep status out && sort result | uniq | wc -l"); got != "status 0\n42" {
			t.Errorf("%+v: %q, want status 0 and 42 different lines", tc, got)
		}
	}
}
