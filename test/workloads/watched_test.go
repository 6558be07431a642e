package workloads

import (
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// watchedPrelude has the words of the scripts in TestWatched. $p is the job.
const watchedPrelude = `
trap 'kill -9 $p $!' EXIT
fail() { echo "$*"; mosixctl events --pid $p; exit 1; }
await() { for i in $(seq 300); do eval "$1" && return; sleep 0.1; done; fail "never true: $1"; }
idle() { sleep 600 & p=$!; await '[ $(cat /proc/$p/comm) = sleep ]'; }
leave() { mosixctl migrate $p n2 || fail it does not move; }
came() { await 'mosixctl events --pid $p | grep -q "came home.*polls its CPU time or memory"'; }
away() { mosixctl ps -o pid=,where= | grep -Eq "^ *$p +n2"; }
send() { await 'away || mosixctl migrate $p n2'; }
stays() { sleep 2; away || fail it has come home; }
ticks() { awk '{ print $14 + $15 }' /proc/$p/stat; }
`

// TestWatched lets the parent of a job look at it in /proc. A watchdog must see the job advance.
// Lists of processes must not bring it home.
func TestWatched(t *testing.T) {
	cluster.Parallel(t)
	c := cluster.Start(t, lab.Options{Name: "watched", Nodes: 2, Policy: "none", CPUs: []float64{0.5}})
	for _, scene := range []struct{ name, script string }{
		{"CPU time", `awk 'BEGIN { for (;;) n++ }' & p=$!; sleep 0.2; leave
			was=$(ticks); came; await '[ $(ticks) -gt $((was + 10)) ]'
			mosixctl explain $p | grep -q 'polls its CPU time' || fail explain has no reason`},
		{"memory by ps", `mkfifo grow; awk 'BEGIN { getline <"grow"; s = "x"; for (i = 0; i < 25; i++) s = s s; getline <"grow" }' & p=$!
			exec 3>grow; leave; echo >&3; await '[ $(ps -o rss= -p $p) -gt 32000 ]'; came`},
		{"a file that was open before", `idle; exec 3</proc/$p/statm; leave; read line <&3; came`},
		{"the memory of each area", `idle; leave; read line </proc/$p/smaps; came`},
		{"threads, from a subshell", `idle; leave; (while sleep 0.2; do cat /proc/$p/task/*/stat; done >/dev/null) & came`},
		{"watched before the move", `idle; leave; read line </proc/$p/status; came
			leave; await '[ $(mosixctl events --pid $p | grep -c "came home") = 2 ]'`},
		{"the queue", `mosixctl run --queue 'sleep {}; true' ::: 601 & await 'p=$(pgrep -xf "sleep 601")'; send; stays`},
		{"the jobserver", `mosixctl run --wide -- sh -c 'sleep 602; true' & await 'p=$(pgrep -xf "sleep 602")'; send; stays`},
		{"lists", `idle; leave
			for i in 1 2 3; do ps aux; ps -eo pid,rss,time; top -bn1; pgrep sleep; grep -s Rss /proc/[0-9]*/status; mosixctl explain $p; done >/dev/null
			stays`},
	} {
		t.Run(scene.name, func(t *testing.T) {
			out, err := c.Command("n1", cluster.User1, "bash", "-c", watchedPrelude+scene.script).CombinedOutput()
			if err != nil {
				t.Errorf("%v: %s", err, strings.TrimSpace(string(out)))
			}
		})
	}
}
