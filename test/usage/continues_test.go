package usage

import (
	"fmt"
	"testing"

	"mosix/lab"
	"mosix/migrator/checkpoint"
)

// saveAndEnd gives checkpoint --stop for a job. prefix is a command that runs mosixctl, or empty.
func (l login) saveAndEnd(prefix, pid string) {
	l.t.Helper()
	l.run(prefix + "mosixctl checkpoint --stop " + pid + " saved")
	l.awaitEnd(pid)
}

// bindUntilEnd mounts from at to on l's node, until the test ends.
func (l login) bindUntilEnd(options, from, to string) {
	l.root().run(fmt.Sprintf("mount --bind -o %s %s %s", options, from, to))
	l.t.Cleanup(func() { l.root().run("umount --lazy " + to) }) // a process that is ending can still use it
}

func TestRestartOnRestrictedNode(t *testing.T) {
	need(t, "setpriv")
	scene := savingLab(t, lab.Options{Name: "restricted", Nodes: 1}, "state")
	const (
		lastPID = "/proc/sys/kernel/ns_last_pid"
		finish  = "touch go; mosixctl restart saved || echo $?; cat out"
		// The opener gets no capability. A user namespace cannot mount /proc while a mount hides a part of it.
		withoutOpener = "setpriv --no-new-privs "
	)
	scene("read-only-sysctl", func(u login) {
		u.bindUntilEnd("ro", "/proc/sys", "/proc/sys")
		u.saveAndEnd("", u.begin("state"))
		u.expect(finish, 0, `^mosixctl: Checkpoint 1 continues.*\n7\nwhole$`)
	})
	scene("read-only-sysctl-and-taken-pid", func(u login) {
		u.bindUntilEnd("ro", "/proc/sys", "/proc/sys")
		pid := u.begin(`sh -c 'exec >&- 2>&-; : >ready; until [ -e go ]; do sleep 0.05; done'`)
		u.expect("mosixctl checkpoint "+pid+" saved; mosixctl restart --detach saved; touch go", 0, `sees itself as `+pid)
	})
	scene("no-namespaces", func(u login) {
		u.bindUntilEnd("ro", "/proc/sys", "/proc/sys")
		u.saveAndEnd(withoutOpener, u.begin("state"))
		u.expect(finish, 0, notices+`7\nwhole$`)
	})
	scene("root-without-namespaces", func(u login) {
		const limited = "setpriv --bounding-set -sys_admin "
		u = u.root()
		u.saveAndEnd(limited, u.begin("touch stop5; "+limited+counter))
		u.forge(func(m *checkpoint.Manifest) { m.Boottime = 1 }) // as if this machine had a longer uptime
		u.expect("touch go5; "+limited+"mosixctl restart saved || echo $?; "+twenty, 0, `clocks have leaped.*\n5$`)
	})
	scene("no-way-to-choose-pids", func(u login) {
		u.bindUntilEnd("rw", "/dev/null", lastPID)
		pid := u.begin("state")
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, `(?s)runs on.*cannot get its PIDs.*ns_last_pid`)
		u.run("touch go")
		u.await("cat out", `^whole$`)
	})
	scene("only-a-user-namespace", func(u login) {
		u.root().run("mkdir /run/whole; mount -t proc proc /run/whole")
		defer u.root().run("umount /run/whole")
		u.bindUntilEnd("rw", "/dev/null", lastPID)
		u.saveAndEnd("", u.begin("state"))
		u.expect(finish, 0, `user namespace.*\n7\nwhole$`)
	})
}

func TestRestartAfterChangeOfRights(t *testing.T) {
	need(t, "setpriv")
	scene := savingLab(t, lab.Options{Name: "regrouped", Nodes: 1}, "state")
	const report = `sh -c ': >ready; until [ -e go ]; do sleep 0.05; done; grep -E "^(Groups|NoNewPrivs)" /proc/$$/status | xargs'`
	user1 := func(flags string) string {
		return fmt.Sprintf("setpriv --reuid %d --regid %[1]d %s ", lab.User1ID, flags)
	}
	asRoot := func(u login) login {
		u.run("touch out")
		return u.root()
	}
	// interrupt starts a command line of run, and saves and ends its job.
	interrupt := func(u login, line string) {
		pid := u.begin(line)
		u.run("kill " + pid)
		u.awaitEnd(pid)
		u.run("touch go")
	}
	const run = "mosixctl run --checkpoint 1h --dir saved "

	scene("new-and-lost-group", func(u login) {
		u = asRoot(u)
		interrupt(u, user1("--groups 6")+run+"-- "+report)
		u.expect(user1("--groups 44")+run+"-- "+report+" </dev/null; cat out", 0, `(?s)has your group 44,.*Groups: 44 NoNewPrivs`)
	})
	scene("saved-by-a-newer-shell", func(u login) {
		pid := u.begin("state")
		newer := fmt.Sprintf("setpriv --reuid %d --regid 100 --groups 44 ", lab.User1ID)
		u.root().saveAndEnd(user1("--groups 44"), pid)
		u.root().expect("touch go; "+newer+"mosixctl restart saved || echo $?; cat out", 0, `group 44,.*\n.*group 100,.*\n7\nwhole$`)
	})
	scene("root-gives-no-group", func(u login) {
		u = asRoot(u)
		u.saveAndEnd("", u.begin(user1("--groups 6")+report))
		u.expect("touch go; setpriv --groups 44 mosixctl restart saved; cat out", 0, `^mosixctl: Checkpoint.*\nGroups: 6 NoNewPrivs: 0$`)
	})
	for name, command := range map[string]string{"run": "-- " + report, "queue": "--joblog log --resume -- " + report + " ::: 1"} {
		scene("bounding-set-of-"+name, func(u login) {
			u = asRoot(u)
			interrupt(u, user1("--clear-groups --bounding-set -sys_boot")+run+command)
			again := user1("--clear-groups") + run
			u.expect(again+command+" </dev/null || echo refused", 0, `(?s)--my-rights.*bounding set.*refused$`)
			u.expect(again+"--my-rights "+command+" </dev/null; cat out", 0, `Groups: NoNewPrivs: 1`)
		})
	}
}

// The kernel marks a robust mutex when its holder dies. The end of the rehearsal and of the saved
// original must not count as that.
func TestRobustMutexStaysHeld(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "robust", Nodes: 1}, "robust")
	scene("in-a-file", func(u login) {
		pid := u.begin("robust")
		before := u.run("cksum <mutex")
		u.saveAndEnd("", pid)
		u.expect("cksum <mutex", 0, "^"+before+"$")
		u.expect("touch go; mosixctl restart saved; cat out", 0, `unlock 0, same list 1$`)
	})
}
