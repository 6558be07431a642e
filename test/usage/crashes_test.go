package usage

import (
	"testing"

	"mosix/lab"
)

// crashIn runs a script under run --checkpoint in the directory job. It is saved at its command "saved", and killed
// at "crash". The command between runs just before the kill. crashIn returns the line that continues the job.
func (l login) crashIn(script, between string) (line string) {
	l.t.Helper()
	l.write("job.sh", `gate() { sleep 0.03; : >../$1; until [ -e ../$2 ]; do sleep 0.05; done; }
		saved() { gate ready go; }; crash() { gate counted end; }; echo $$ >../pid; sleep 0.03; `+script)
	line = "env -C job mosixctl run --checkpoint 1h --dir ../saved -- sh -e ../job.sh </dev/null"
	session := l.begin("mkdir -p job; setsid " + line)
	l.await("mosixctl checkpoint $(cat pid) saved && touch go", "Saved")
	l.await("ls", "counted")
	l.run(between + "; kill -9 -" + session)
	l.await("touch end; pgrep -s "+session+" || pgrep -f '^mosix-watcher' || echo gone", "gone")
	return line + " >>out 2>&1"
}

// thenShow follows the line of crashIn. It prints the log also if the restart fails.
const thenShow = " || status=$?; cat out; exit ${status-0}"

// TestClosedFilesAfterCrash: a script gets its right result, or its log says why that is in doubt.
func TestClosedFilesAfterCrash(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "crashes", Nodes: 1})
	const rows = "echo 1 >>rows.txt; saved; echo 2 >>rows.txt; crash; xargs <rows.txt"
	for name, x := range map[string]struct{ script, want string }{
		"rows":          {rows, `rows.txt are taken for the job's.*\n1 2$`},
		"skipped-step":  {"echo 1 >>rows.txt; saved; [ -e did ] || echo 2 >>rows.txt; : >did; crash; xargs <rows.txt", `not put back.*\n1 2$`},
		"mark-in-tmp":   {"d=$(mktemp -d); echo 1 >>rows.txt; saved; [ -e $d/did ] || echo 2 >>rows.txt; echo >$d/did; crash; xargs <rows.txt", `\n1 2$`},
		"renamed":       {"{ echo a; saved; echo b; } >tmp; mv tmp 1; crash; xargs <1", `(?s)/tmp was renamed.*\na b$`},
		"reused":        {"{ echo a; saved; } >tmp; cat tmp; { echo b; crash; } >tmp; cat tmp", `^a\nb$`},
		"removed-input": {"seq 2 >in; { read a; saved; cat; } <in; rm in; crash", `/in was renamed or removed.*\n2$`},
		"own-position":  {"exec >../out; echo a; saved; echo b >new; crash; echo c", `^a\nmosixctl: Written after.*--help.\nc$`},
	} {
		scene(name, func(u login) { u.expect(u.crashIn(x.script, ":")+thenShow, 0, x.want) })
	}
	scene("children-die-late", func(u login) {
		const children = `for i in $(seq 30); do chrt -i 0 sh -c 'until [ -e ../end ]; do :; done' & done`
		u.expect(u.crashIn("{ echo a; saved; } >tmp; cat tmp; { echo b; "+children+"; crash; } >tmp; cat tmp", ":")+thenShow, 0, `^a\nb$`)
	})
	scene("neighbour", func(u login) {
		other := u.run("mkdir job; cd job; sleep 600 >/dev/null 2>&1 & echo $!")
		u.expect(u.crashIn(rows, "echo other >>job/rows.txt; kill "+other)+thenShow, 0, `not put back.*\n1 2 other 2$`)
	})
	scene("input-of-the-user", func(u login) {
		u.run("mkdir job; echo 1 >job/tasks")
		u.expect(u.crashIn("saved; crash; xargs <tasks", "echo 2 >>job/tasks")+thenShow, 0, `\n1 2$`)
	})
	scene("consumed-input", func(u login) {
		line := u.crashIn("echo 1 >a; saved; gzip a; crash", ":")
		u.expect(line+" || "+line+" || zcat job/a.gz; cat out", 0, `^1\n.*not put back`)
	})
	scene("leftovers", func(u login) {
		line := u.crashIn("saved; mkdir d; echo 1 >d/a; gzip d/a; crash; zcat d/a; exit 3", ":")
		u.expect(line+" || cat out", 0, `has left \S*/d, \S*/d/a.gz. The same command`)
		u.expect("echo mine >job/notes; "+line+" || echo $?; cat out job/notes; zcat saved/tail-*-a.gz", 0, `(?s)^3\n.*Moved away.*\n1\nmine\n1$`)
		u.expect("mosixctl checkpoints saved", 0, `finished with status 3`)
	})
}
