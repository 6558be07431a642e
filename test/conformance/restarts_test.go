package conformance

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// excuse names the one check of a case that may fail.
type excuse struct {
	check      string // a part of its message
	whileSaved bool   // it can also fail if no restart follows the checkpoint
}

// knownAfterRestart lists the cases that show an open fault of docs/checkpoint-reference.md. Each must show
// it, if necessary at further moments. When you fix one, remove its line.
var knownAfterRestart = map[string]excuse{
	"self/stat_rounds_each_time_once": {check: "ms by rounding"},
	"self/others_see_the_process":     {check: "of another process shows", whileSaved: true},

	"memory/limit_of_address_space_is_exact": {check: "has grown by 20 KiB"},

	"sockets/unix_names":            {check: "peer.sun_path is"},
	"sockets/unix_peer_credentials": {check: "u.pid is"},

	// In the namespaces of a restart, the job has no_new_privs, and process 1 belongs to its user.
	"identity/flags_of_prctl":                     {check: "PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) is 1"},
	"identity/no_new_privs_of_the_process_itself": {check: "PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) is 1"},
	"identity/privileges_are_refused":             {check: "setpriority(PRIO_PROCESS, 1,"},
	"identity/limits_are_kept":                    {check: "prlimit(1,"},
	"signals/kill_refuses":                        {check: "kill(1, 0)"},
}

// byThePause lists the checks that Linux would fail too, for a job that is stopped for seconds and loses
// its parent. Nor does Linux promise a cached page, a buffer that stays full, or no extra event.
var byThePause = map[string]excuse{
	"signals/nanosleep_tells_what_remains":       {check: "ms slept"},
	"tree/parent_group_and_session_are_constant": {check: "getppid() is"},
	"exec/exec_of_the_process_itself":            {check: "getppid() is"},
	"clone/thread_numbers":                       {check: "told[2] is"},
	"self/stat_of_oneself":                       {check: "ppid is"},
	"self/status_of_oneself":                     {check: "PPid:"},
	"memory/mincore_and_advice_on_a_mapped_file": {check: "v[0] & v[1] & 1 is"},
	"blocked/send_to_a_full_socket":              {check: "due is errno 11"},
	"channels/epoll_by_edge":                     {check: "epoll_wait(epfd, got, 8, 0) is 1"},
}

// byOtherPorts lists the checks that fail if a connection cannot get its ports again. They are excused only
// if the restart has warned of that.
var byOtherPorts = map[string]excuse{
	"sockets/tcp_talks": {check: "b.sin_port is"},
}

// knownFaultShows is the verdict on a case that fails as knownAfterRestart says.
const knownFaultShows = "known fault"

// TestRestarts saves each case with --stop at a random moment, and restarts it. A refused one must pass too.
func TestRestarts(t *testing.T) {
	soak.Only(t, "restarts")
	cluster.Need(t)
	s, random := suite(t), rand.New(rand.NewPCG(soak.Seed(t), 0))
	moment := func() time.Duration { return time.Duration(20+random.IntN(400)) * time.Millisecond }
	c := cluster.Start(t, lab.Options{Name: "conformance-saved", Nodes: 1, Bind: s.Files})
	verdicts, room := make([]string, len(s.Cases)), make(chan struct{}, atOnce/2)
	var wg sync.WaitGroup
	for i, x := range s.Cases {
		launcher := cluster.WithRestart(moment(), 0)
		room <- struct{}{}
		wg.Go(func() {
			verdicts[i] = restartCase(t, c, x, launcher, "1")
			<-room
		})
	}
	wg.Wait()
	counts := map[string]int{}
	for i, x := range s.Cases {
		counts[verdicts[i]]++
		if _, isKnown := knownAfterRestart[x.String()]; isKnown && verdicts[i] != knownFaultShows {
			provokeByRestarts(t, c, x, moment)
		}
	}
	if 2*counts["continued"] < len(s.Cases) {
		t.Error("less than half of the cases have continued")
	}
	for _, how := range slices.Sorted(maps.Keys(counts)) {
		t.Log(counts[how], how)
	}
}

// provokeByRestarts repeats a case until its known fault shows. An orphan in its session keeps its PID
// in use, so that the restart needs namespaces.
func provokeByRestarts(t *testing.T, c *cluster.Cluster, x Case, moment func() time.Duration) {
	const tries, seconds = 50, "3"
	for range tries {
		launcher := append(cluster.WithRestart(moment(), 0), "bash", "-c", `(set -m; sleep 60 </dev/null >/dev/null 2>&1 &); exec "$@"`, "-")
		if restartCase(t, c, x, launcher, seconds) == knownFaultShows {
			return
		}
	}
	t.Errorf("%v has not shown its fault in %d restarts: remove it from knownAfterRestart", x, tries)
}

// restartCase runs x by a launcher of cluster.WithRestart, and returns its verdict. A wrong result fails t.
func restartCase(t *testing.T, c *cluster.Cluster, x Case, launcher []string, seconds string) string {
	ctx, cancel := context.WithTimeout(t.Context(), patience) // a restart can wait a minute for a port
	defer cancel()
	words := slices.Concat([]string{"CASE_PAUSED=1"}, launcher, []string{x.Program.file(), "run", x.Name, seconds, "wait"})
	var out, said strings.Builder
	cmd := c.CommandContext(ctx, "n1", lab.As{User: lab.DefaultUser, Dir: "/tmp"}, "env", words...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader("g"), &out, &said
	err := cmd.Run()
	_, r := cluster.CutRestart(said.String())
	excusedBy := func(table map[string]excuse) bool {
		e, listed := table[x.String()]
		applies := r.How == "continued" || e.whileSaved && r.How != "failed"
		return listed && applies && strings.Contains(out.String(), e.check)
	}
	switch {
	case err == nil && out.String() == "ok "+x.Name+"\n" && r.How != "failed":
	case excusedBy(byThePause):
		r.How = "noticed the pause"
	case excusedBy(byOtherPorts) && strings.Contains(r.Said, "has got other ports"):
		r.How = "was warned of other ports"
	case excusedBy(knownAfterRestart):
		r.How = knownFaultShows
	default:
		t.Errorf("%v: %v: %v: %s", x, r, err, &out)
		r.How = "wrong"
	}
	if r.How != "continued" {
		t.Log(x, r, strings.TrimSpace(out.String()))
	}
	return r.How
}
