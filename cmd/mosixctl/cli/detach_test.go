package cli

import (
	"regexp"
	"testing"
)

// queueShell begins a script. In the sweep, job 1 waits for the file go, or until the test has removed its directory.
const queueShell = `exec 2>&1; export TMPDIR=$PWD
J="./mosixctl --socket none jobs"
sweep=(-j2 'while [ {} = 1 -a ! -e go -a -e list ]; do sleep 0.05; done; echo r{}' ::: 1 2 3)
await() { until $J | grep -q "$1"; do [ $SECONDS -lt 120 ] || exit; sleep 0.1; done; }
signal() { await 2/3; kill -$1 $($J --json | sed 's/.*"pid":\([0-9]*\).*/\1/'); $J wait >/dev/null; wait; }
detach() { $P --detach "$@" 2>/dev/null; }
`

func TestQueueCanBeLeft(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, want string }{
		"hangup-with-a-file": {
			`env --default-signal=HUP $P "${sweep[@]}" >out 2>err & signal HUP; wc -c <out; $J follow 2>/dev/null; ls | grep mosix-queue`,
			`0\nr2\nr3\n`},
		"signal-with-a-pipe": {
			`$P --tag "${sweep[@]}" | cat & signal TERM; $J follow; echo $?`,
			`.*interrupted\n.*2 finished jobs is kept; mosixctl jobs follow q1.*\n2\tr2\n3\tr3\n.*interrupted.*\n130\n`},
		"ssh-hangs-up": {
			`exec 5> >(:); wait $!; exec 6> >(:); wait $!
			$P "${sweep[@]}" >&5 2>&6 & await 2/3; touch go; wait $!; echo $?; $J follow 2>/dev/null`,
			`141\nr1\nr2\nr3\n`},
		"reader-wants-no-more": {
			`exec 5> >(:); wait $!; $P "${sweep[@]}" >&5 2>&5 & await 2/3; touch go; wait $!; echo $?; $J follow 2>/dev/null`,
			`141\n`},
		"follow-through-the-end": {
			`$P -j2 'while [ {} = 2 -a -e list ]; do sleep 0.05; done; echo r{}' ::: 1 2 3 >out 2>err & await 2/3
			$J follow >seen 2>/dev/null & until [ -s seen -o $SECONDS -gt 120 ]; do sleep 0.1; done; signal TERM; cat seen`,
			`r1\nr3\n`},
		"killed": {
			`($P "${sweep[@]}" &); signal KILL; $J follow; echo $?; $J remove q1; ls | grep mosix-queue`,
			`r2\nr3\n.*\n137\nQueue q1 is removed.*\n`},
		"cancel-and-resume": {
			`detach "${sweep[@]}"; await 2/3; $J remove q1; $J cancel q1; $J follow; touch go; $J resume q1 &>/dev/null; $J follow; $J wait --json`,
			`q1\n.*still runs.*\nQueue q1 is cancelled: 2 of 3 done, 0 failed.\nr2\nr3\n.*\nr1\nr2\nr3\n\{"name":"q1".*"state":"finished".*"status":0.*\n`},
		"surroundings": {
			`umask 027; printf 'a\377\n' | X=x detach -j1 -- 'umask; echo $X {} | cat -v; [ ! -e /dev/fd/7 ] && exit 3' 7<list; $J follow; echo $?`,
			`q1\n0027\nx aM-\^\?\n.*job 1 failed with status 3.*\n1\n`},
		"failures-run-once": {
			`f=(-j1 --joblog log --resume-failed 'echo {}; false' ::: a); $P "${f[@]}" &>/dev/null
			detach "${f[@]}"; { $J wait; $J resume q2; } &>/dev/null; $J follow 2>/dev/null; wc -l <log`,
			`q2\na\n3\n`},
		"bad-start": {
			`$P --detach --joblog list true ::: 1; echo $?; $P --detach true; $J --json; $J wait ../x; echo $?`,
			`.*not a job log.*\n125\n.*no inputs.*\n\{"queues":\[\]\}\n.*no queue "../x".*\n125\n`},
		"no-home": {
			`HOME=$PWD/none $P -j1 echo ::: a; ls | grep -e mosix-queue -e none`,
			`a\n`},
		"text-stays-text": {
			`$P -j1 true $'\e[2J\n' ::: 1; $J`,
			`QUEUE.*\nq1 .* finished +1/1 +0 +0 +- +true \?\[2J\?\n`},
		"damaged": {
			`$P -j1 true ::: 1; echo '{' >.local/state/mosix/queues/q1/state.json; $P -j1 true ::: 1; $J; $J remove q1`,
			`.*damaged.*\nQUEUE.*\nq2 .*\n.*removed.*\n`},
		// The list needs neither the job log nor the inputs, so their size cannot slow it.
		"100000-jobs": {
			`{ printf 'Seq\tHost\t\n'; seq 2 100000 | sed 's/.*/&\t:\t0\t0\t0\t0\t0\t0\tsleep 600 &/'; } >log
			seq 100000 | detach -j1 --joblog log --resume sleep 600; rm log .local/state/mosix/queues/q1/plan.json; $J; $J cancel q1`,
			`q1\nQUEUE.*\nq1 .* running +99999/100000 +1 .*\n.*cancelled.*\n`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, _, _ := inShell(t, runWithoutAgent, queueShell+c.script)
			if !regexp.MustCompile("^" + c.want + "$").MatchString(got) {
				t.Errorf("%s\nprints %q\nwant   %s", c.script, got, c.want)
			}
		})
	}
}
