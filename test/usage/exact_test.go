package usage

import (
	"errors"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

// TestKindsContinue: what is saved continues exactly, and all else is refused while the job still runs.
func TestKindsContinue(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "kinds", Nodes: 2}, "kinds")
	for _, kind := range strings.Fields("sockets options controls suspended fifo timers children ring names settings stops continued siblings zombie") {
		scene(kind, func(u login) {
			if kind == "ring" && u.run("cat /proc/sys/kernel/io_uring_disabled || :") != "0" {
				feature.Unless(u.t, errors.New("io_uring of Linux 6.6"))
			}
			pid := u.begin("kinds " + kind)
			u.run("mosixctl checkpoint " + pid + " saved; mosixctl checkpoint --stop " + pid + " saved")
			u.awaitEnd(pid)
			u.run("mosixctl checkpoint --stop " + u.detach(pid) + " saved; rm -f fifo; touch go")
			u.expect("mosixctl restart saved || :; cat out", 0, notices+`whole$`)
			u.expect("mosixctl restart saved", 125, `has finished with status 0`)
		})
	}
	for kind, why := range map[string]string{"attribute": "extended attributes", "semaphore": "System V", "table": "parent's descriptors", "packets": "O_DIRECT", "queue": "of a kind that.* is /kinds",
		"event": "shares an eventfd", "network": "fd 1 .* to 127.0.0.1", "corked": "a datagram", "locked": "could not be restarted.*locked: permission denied"} {
		scene(kind, func(u login) {
			u.expect("mosixctl checkpoint --stop "+u.begin("kinds "+kind)+" saved", 3, why)
			u.expect("touch go; mosixctl restart saved", 125, `no checkpoint`)
			u.await("cat out", `^whole$`)
		})
	}
	scene("options-of-root", func(u login) {
		u = u.root()
		u.saveAndEnd("", u.begin("kinds options"))
		u.expect("touch go; mosixctl restart saved || :; cat out", 0, `^mosixctl: Checkpoint.*\nwhole$`)
	})
	scene("option-without-its-right", func(u login) {
		const lost = `value 07000000 of its option 36 at level 1`
		u.run("touch out")
		pid := u.root().begin("kinds marked setpriv --reuid user1 --regid user1 --init-groups kinds settings")
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, lost)
		u.run("mosixctl checkpoint " + pid + " saved")
		u.kill(pid)
		u.expect("touch go; mosixctl restart --detach --json saved 2>said; cat said", 0, `(?s)"warnings".*`+lost+`.*mosixctl: .*`+lost)
	})
	scene("loginuid", func(u login) {
		if u.run("cat /proc/self/loginuid || :") != "4294967295" {
			u = u.root() // a user cannot change that of a login
		}
		said, status := u.try("printf 77 >/proc/self/loginuid")
		if status != 0 {
			feature.Unless(u.t, errors.New(said))
		}
		u.saveAndEnd("", u.begin(`printf 77 >/proc/self/loginuid; sh -c ': >ready; until [ -e go ]; do sleep 0.05; done; cat /proc/self/loginuid'`))
		u.expect("touch go; mosixctl restart saved; cat out", 0, `^mosixctl: Checkpoint.*\n77$`)
	})
	scene("user-of-sssd", func(u login) {
		const cache = "/var/lib/sss/mc/passwd"
		u.root().run("mount -t tmpfs -o mode=755 sssd /var/lib; mkdir -p /var/lib/sss/{mc,pipes}; printf old >" + cache)
		defer u.root().run("umount -l /var/lib")
		u.root().background("kinds sssd")
		u.await("ls", "listens")
		pid := u.begin("kinds lookup")
		u.await("ps -o state= "+pid, "S")
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, `waits for an answer of SSSD`)
		u.await("touch answer; ls", "answered")
		u.saveAndEnd("", pid)
		u.root().run("rm " + cache + "; printf new >" + cache)
		pid = u.detach(pid)
		u.run("mosixctl migrate " + pid + " n2")
		u.saveAndEnd("", pid)
		u.expect("touch go; mosixctl restart saved || :; cat out", 0, notices+`whole$`)
	})
	scene("deadline", func(u login) {
		u.run("mosixctl checkpoint --stop " + u.begin("kinds deadline") + " saved; touch go")
		u.forge(func(m *checkpoint.Manifest) { m.Monotonic, m.SavedUnixMS = m.Monotonic-30e9, m.SavedUnixMS-30e3 })
		u.expect("mosixctl restart saved || :; cat out", 0, notices+`whole$`)
	})
	// A time namespace plays a machine with another uptime.
	const older = "unshare --time --fork --monotonic 900000 --boottime 950000 setpriv --reuid user1 --regid user1 --init-groups "
	scene("longer-uptime", func(u login) {
		u.run("mosixctl checkpoint --stop " + u.begin("kinds clocks") + " saved; touch go")
		u.root().expect(older+"mosixctl restart saved || :; cat out", 0, notices+`whole$`)
	})
	// A filter plays a machine that forbids user namespaces.
	const forbidden = "kinds forbid setpriv --reuid user1 --regid user1 --init-groups "
	savedOlder := func(u login) string {
		pid := u.run("pgrep -P " + u.root().run(older+`sh -c 'exec kinds clocks >>out 2>&1' </dev/null >/dev/null 2>&1 & until [ -e ready ]; do sleep 0.02; done; echo $!`))
		u.run("mosixctl checkpoint --stop " + pid + " saved")
		return pid
	}
	movesAndEnds := func(u login, pid string) {
		u.run("for to in n2 home n2; do mosixctl migrate " + pid + " $to; done; touch go")
		u.await("cat out", `^whole$`)
		u.await("mosixctl checkpoints saved", `finished with status 0`)
	}
	scene("moves-after-a-reboot", func(u login) { movesAndEnds(u, u.detach(savedOlder(u))) })
	scene("no-user-namespaces", func(u login) {
		savedOlder(u)
		const restart = forbidden + `mosixctl restart --detach saved | sed -n 's/.* as process \([0-9]*\).*/\1/p'`
		u.root().expect(forbidden+"--no-new-privs mosixctl restart saved", 125, `needs namespaces.*opener.*: operation not permitted`)
		pid := u.root().run(restart)
		u.expect("for p in "+pid+" $(ps -o ppid= "+pid+"); do egrep '^(CapPrm|NoNewPrivs|Seccomp):' /proc/$p/status; done", 0, `^(CapPrm:\s0+\nNoNewPrivs:\s1\nSeccomp:\s2\n?){2}$`)
		u.root().run(forbidden + "mosixctl checkpoint --stop " + pid + " saved")
		movesAndEnds(u, u.root().run(restart))
	})
	scene("children-without-user-namespaces", func(u login) {
		pid := u.begin("kinds children") // the original keeps its PIDs taken
		u.run("mosixctl checkpoint " + pid + " saved; kill -STOP " + pid + " $(pgrep -P " + pid + "); mkdir new; cp -pr out forked saved new; touch new/go")
		defer u.run("kill -9 $(pgrep -P " + pid + ") " + pid)
		u.root().expect("kinds forbid "+older+"mosixctl restart --map $PWD=new new/saved; cat new/out", 0, `^mosixctl: .* sees itself as \d+\.\nwhole$`)
	})
	scene("evacuate", func(u login) {
		good, bad := u.sleeper("good"), u.begin("kinds packets")
		defer u.root().run("mosixctl unblock; touch go; kill " + good)
		u.run("mosixctl migrate " + good + " n2; mosixctl migrate " + bad + " n2")
		u.root().expect("mosixctl evacuate", 0, `says why: `+bad+`\n.*can keep the others`)
	})
	scene("namespaces-of-others", func(u login) {
		need(u.t, "curl")
		const post = "curl -s --unix-socket " + api.Socket + " agent/v1/"
		u.expect(post+`shift-clocks -d '{"pid":1}'; `+post+`next-pid -d '{"pid":99,"in":1}'; `+post+`arrival -d '{"pid":1}'`, 0, `(?s)(1 is not yours.*){3}`)
		u.expect(post+`shift-clocks -d "{\"pid\":$$}"; :`, 0, `permission denied`)
	})
}

func TestFilesOfCheckpoints(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "rewound", Nodes: 1}, "kinds")
	crashed := func(u login) {
		pid := u.begin("kinds rewrite")
		u.run("mosixctl checkpoint " + pid + " saved; touch go")
		u.await("ls", "counted")
		u.kill(pid)
		u.await("touch end; pgrep -f '^mosix-watcher' || echo gone", "gone")
	}
	scene("crash", func(u login) {
		crashed(u)
		u.expect("rm array; mosixctl restart saved 2>said; cat said out array saved/tail-*-file", 0, `^mosixctl: Put the saved .*/file back.* byte 2 .*\nmosixctl: Cut 1 byte from .*/log.*\nwhole\n11$`)
	})
	scene("edited-after-the-crash", func(u login) {
		crashed(u)
		u.expect("echo mine >file; touch -d '1 minute' file; rm array; mosixctl restart saved", 125, `/file has changed .* did not run at that time`)
		u.expect("test ! -e array; cat file; mosixctl restart --force saved 2>&-; cat out saved/tail-*-file", 0, `^mine\nwhole\nmine$`)
	})
	scene("emptied-after-stop", func(u login) {
		u.run("mosixctl checkpoint --stop " + u.begin("kinds rewrite") + " saved; : >file")
		u.expect("mosixctl restart saved", 125, `/file has changed .* did not run at that time`)
	})
	scene("removed-program", func(u login) {
		pid := u.begin(`cp /bin/sh own; ./own -c ': >ready; until [ -e go ]; do sleep 0.05; done; timeout 10 /proc/$$/exe -c "echo again"'`)
		u.expect("mosixctl checkpoint --stop "+pid+" saved; rm own; touch go; mosixctl restart saved; cat out", 0, `again$`)
	})
	const fifo = `mkfifo fifo; sh -c 'exec 3<>fifo; echo one >&3; : >ready; until [ -e go ]; do sleep 0.05; done; echo two >&3; sed /two/q <&3'`
	scene("read-only-fifo", func(u login) {
		u.expect("pid="+u.begin(fifo)+"; chmod 400 fifo; mosixctl checkpoint --stop $pid saved", 3, `(?s)runs on.*fifo again: permission denied`)
		u.run("touch go")
		u.await("cat out", `^one\ntwo$`)
	})
	scene("filled-fifo", func(u login) {
		u.run("mosixctl checkpoint --stop " + u.begin(fifo) + " saved; touch go")
		u.expect("exec 3<>fifo; echo other >&3; mosixctl restart saved", 125, `another process uses it`)
		u.expect("mosixctl restart saved; cat out", 0, `one\ntwo$`)
	})
	scene("closed-log", func(u login) {
		pid := u.begin(`sh -c 'mkdir results; t=$(mktemp -d); chmod 755 $t; echo | tee earlier $t/same >$t/old; sleep 0.05; : >ready; until [ -e go ]; do sleep 0.05; done
			sleep 0.05; echo step | tee -a $t/old $t/new results/1 >>log; until [ -e end ]; do sleep 0.05; done'`)
		u.run("mosixctl checkpoint " + pid + " saved; touch go")
		u.await("cat log results/1 | wc -l", "2")
		u.kill(pid)
		u.expect("mosixctl restart --strict saved", 125, `(?s)cannot be restarted.*not put back: \S*/log, \S*/results/1, /tmp/\S*/old\. `)
		u.expect("touch end; mosixctl restart saved", 0, `not put back: \S*/log, \S*/results/1, /tmp/\S*/old\. `)
	})
	// The job makes, appends to, renames and removes files that it had not open at the checkpoint.
	const steps = `sh -ec 'gate() { : >../$1; until [ -e ../$2 ]; do sleep 0.05; done; }; cd job
		mkdir old; echo 1 >old/a; echo 1 >log; echo 1 >state; ln -s old last; gate ready go
		mkdir new; ln old/a new/b; gzip -n <last/a >new/a.gz; rm -r old; ln -sfn new last; echo 2 >>log; ln log twin; sed -i s/1/11/ state
		gate counted end; echo $(ls; zcat last/a.gz; cat log state)'`
	const result = `last log new state twin 1 1 2 11$`
	crashedWith := func(u login) {
		pid := u.begin("mkdir job; " + steps)
		u.run("mosixctl checkpoint --with job " + pid + " job/.saved; mosixctl checkpoint " + pid + " job/.saved; touch go")
		u.await("ls", "counted")
		u.expect("mosixctl restart job/.saved", 125, `still runs`)
		u.await("kill -STOP "+pid+"; pgrep -P "+pid+" -r R,S,D || echo none", "none") // an orphan hides the time of the end
		u.kill(pid)
		u.await("touch end; pgrep -f '^mosix-watcher' || echo gone", "gone")
	}
	scene("with-its-directory", func(u login) {
		crashedWith(u)
		u.expect("mosixctl restart job/.saved; cat job/.saved/tail-*-twin out", 0, `(?s)Removed \S*/new/a.gz.*\n1\n2\n`+result)
	})
	scene("with-a-later-file", func(u login) {
		crashedWith(u)
		u.expect("sleep 0.3; echo mine >job/notes; touch -d yesterday job/notes; mosixctl restart job/.saved", 125, `/notes is not in .* did not run at that time`)
		u.expect("test ! -e job/old -a -e job/new; mosixctl restart --force job/.saved 2>&-; cat job/.saved/tail-*-notes out", 0, `^mine\n`+result)
	})
	scene("with-after-stop", func(u login) {
		pid := u.begin("mkdir job; " + steps)
		u.root().expect("mosixctl checkpoint --stop --with job "+pid+" roots", 3, `fewer rights`)
		u.expect("truncate -s 2G job/.large; mosixctl checkpoint --stop --with job "+pid+" saved", 3, `more than 10000 entries or 1 GiB`)
		u.run(": >job/.large; mosixctl checkpoint --stop --with job " + pid + " saved; echo mine | tee job/.large job/.notes; sleep 0.05; touch go end")
		u.expect("mosixctl restart saved; cat job/.large job/.notes out", 0, notices+`mine\nmine\n`+result)
		u.expect("mosixctl restart --version 1 saved", 125, `/.notes is not in .* did not run at that time`)
	})
	scene("with-a-lost-directory", func(u login) {
		u.run("mosixctl checkpoint --stop --with job " + u.begin("mkdir job; "+steps) + " saved; rm -r job; touch go end")
		u.expect("mosixctl restart saved; cat out", 0, notices+result)
		u.expect("echo mine >other; ln -f other job/state; mosixctl restart --force saved", 125, `/state is now a hard link`)
	})
	scene("orphan", func(u login) {
		pid := u.begin(`sh -c 'gate() { : >$1; until [ -e $2 ]; do sleep 0.05; done; }; gate ready go; (gate born end; echo step); echo done'`)
		u.run("mosixctl checkpoint " + pid + " saved; touch go")
		u.await("ls", "born")
		u.run("kill -9 " + pid)
		u.await("pgrep -f '^mosix-watcher' || echo gone", "gone")
		u.await(`touch end; find /proc/[0-9]*/fd -lname "$PWD/out" 2>&- | wc -l`, `^0$`)
		u.expect("touch -d '1 minute' out; mosixctl restart saved; cat out", 0, notices+`step\ndone$`)
	})
	scene("neighbour-after-stop", func(u login) {
		pid := u.begin("touch stop5 stop6; " + counter)
		u.run("mosixctl checkpoint --stop " + pid + " saved; echo neighbour >>out; touch go5")
		pid = u.detach(pid)
		u.await("tail -n 3 out", `^5\nneighbour\n6$`)
		u.kill(pid)
		u.expect("mosixctl restart saved", 125, `another process had it open too`)
	})
	scene("neighbour-before-the-crash", func(u login) {
		other := u.run("sleep 600 >>out 2>&1 & echo $!")
		pid := u.begin("touch stop5; " + counter)
		u.run("mosixctl checkpoint " + pid + " saved; echo neighbour >>out; kill " + other)
		u.kill(pid)
		u.expect("mosixctl restart saved", 125, `another process had it open too`)
	})
	scene("one-position-for-two", func(u login) {
		pid := u.run("touch stop5; { sleep 600 & echo $! >other; " + counter + " & } </dev/null >out 2>&1; until [ -e ready ]; do sleep 0.02; done; echo $!")
		u.expect("mosixctl checkpoint --stop "+pid+" saved; touch go5; mosixctl restart saved", 125, `(?s)may need --force.*would overwrite each other`)
		u.kill("$(cat other)")
		u.expect("mosixctl restart saved || echo $?; "+twenty, 0, notices+`5$`)
	})
	scene("shared-and-removed", func(u login) {
		pid := u.begin("kinds rewrite")
		defer u.run("kill " + u.background("sleep 600 3<>file"))
		u.expect("mosixctl checkpoint --stop "+pid+" saved; rm file; mosixctl restart saved", 125, `/file is not the file that the job shared`)
	})
	scene("hot-journal", func(u login) {
		need(u.t, "python3")
		pid := u.begin(`python3 -c 'import os, sqlite3, time
def gate(mark, name):
    open(mark, "w").close()
    while not os.path.exists(name): time.sleep(0.02)
db = sqlite3.connect("db"); db.executescript("pragma cache_size=1; create table t(i, b); insert into t values(0, zeroblob(99999))")
gate("ready", "go"); db.execute("update t set i=i+1"); db.commit(); db.execute("update t set i=i+1, b=randomblob(999999)")
gate("counted", "end"); db.commit(); print(*db.execute("select i from t").fetchone(), *db.execute("pragma integrity_check").fetchone())'`)
		u.run("mosixctl checkpoint " + pid + " saved; touch go")
		u.await("ls", "counted")
		u.kill(pid)
		u.expect("touch end; mosixctl restart saved; cat out", 0, notices+`2 ok$`)
	})
	scene("pipeline", func(u login) {
		pid := u.run(`touch stop5; exec 2>/dev/null; sh -c 'echo $$ >pid; exec "$@"' - ` + counter + ` </dev/null | cat | sh -c 'gzip; exit 6' >out.gz &
			until [ -e ready ]; do sleep 0.02; done; cat pid`)
		u.expect("mosixctl checkpoint --stop "+pid+" saved; touch go5", 0, `^Saved [45] processes`)
		u.expect("mosixctl restart saved || echo $?; gunzip out.gz; "+twenty, 0, notices+`6$`)
	})
	scene("part-of-a-command", func(u login) {
		pid := u.run(`exec 2>/dev/null; { sleep 600 & echo $! >pid; wait; } </dev/null | { : >ready; exec gzip; } >out.gz & until [ -s pid -a -e ready ]; do sleep 0.02; done; cat pid`)
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, `Another program reads its output`)
		u.run("kill " + pid)
	})
}

func TestTerminalsOfJobs(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "terminals", Nodes: 1})
	const step = `sh -c 'echo $$ >pid; sh -c "echo waits >&2; until [ -e go ]; do sleep 0.05; done; echo rows" >result; echo last'`
	scene("redirect-in-a-step", func(u login) {
		u.terminal(step).press("", "waits")
		u.run("mosixctl redirect $(cat pid) --stdout log --stderr errors --stdin /dev/null --nohup; touch go")
		u.await("grep . result log errors || :", `^result:rows\nlog:last$`)
	})
	scene("restart-in-a-step", func(u login) {
		u.terminal(step).press("", "waits")
		u.run("mosixctl checkpoint --stop $(cat pid) saved; touch go; mosixctl restart --detach saved")
		u.await("cat result saved/output", `^rows\nlast$`)
	})
	for name, x := range map[string]struct{ open, redirect string }{"standard-error": {"3>&1 >&2", ""}, "own-terminal": {"3>&1 >/dev/tty", "2>&1"}} {
		scene(name, func(u login) {
			run := `mosixctl run --checkpoint 1h --dir saved -- sh -c "exec ` + x.open + `; echo \$PPID >pid; echo waits
				until [ -e go ]; do sleep 0.05; done; echo progress; echo data >&3" >>out ` + x.redirect
			shell := u.terminal("sh -c '" + run + "; touch go; " + run + "; read end'")
			shell.press("", "waits")
			u.run("kill $(cat pid)")
			shell.press("", "progress")
			u.await("grep -v mosixctl out || :", `^data$`)
		})
	}
	scene("interrupted", func(u login) {
		u.terminal(`sh -c 'trap "exit 1" INT; echo $$ >pid; echo waits; read a; echo "<$a>"; while [ $a ]; do :; done'`).press("", "waits")
		u.run("mosixctl checkpoint --stop $(cat pid) saved")
		next := u.terminal(`sh -c 'mosixctl restart saved; echo status $?; read end'`)
		next.press("", "continues")
		next.press("on\r", "<on>")
		next.press("\x03", "status 1")
		u.expect("echo | mosixctl restart saved", 0, `<>`)
	})
	scene("stopped-producer", func(u login) {
		shell := u.terminal("bash --norc")
		shell.press("sleep 600 | sh -c 'echo $$ >pid; echo $((6*7))s; until [ -e go ]; do sleep 0.05; done; echo $((7*7))s' &\r", "42s")
		u.run("mosixctl checkpoint --stop $(cat pid) saved; touch go")
		shell.press("mosixctl restart saved\r", "49s")
		shell.press("\x1a", "Stopped")
	})
	scene("modes-and-group", func(u login) {
		u.terminal(`sh -c 'echo $$ >pid; stty -icanon; echo waits; echo "<$(head -c 1)>"; kill 0'`).press("", "waits")
		u.run("mosixctl checkpoint --stop $(cat pid) saved")
		next := u.terminal(`sh -c 'mosixctl restart saved; echo status $?; stty -a | grep -o " icanon"; read end'`)
		next.press("", "continues")
		next.press("q", `(?s)<q>.*status 143.* icanon`)
	})
}
