package usage

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"mosix/cmd/mosixctl/cli/jobs"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// savingLab starts a lab whose nodes have these programs of testdata, and returns a function for its subtests.
func savingLab(t *testing.T, o lab.Options, programs ...string) (scene func(name string, play func(u login))) {
	need(t, "cc")
	cluster.Parallel(t)
	for _, name := range programs {
		path := filepath.Join(t.TempDir(), name)
		check(t, cluster.Compile(path, "-O1", "-Wall", "-Werror", "-pthread", "testdata/"+name+".c"))
		o.Bind = append(o.Bind, path)
	}
	o.Policy = "none"
	c := cluster.Start(t, o)
	return func(name string, play func(login)) {
		t.Run(name, func(t *testing.T) {
			u := userOn(t, c, "n1")
			u.run("mkdir " + name)
			u.as.Dir = "/home/user1/" + name
			play(u)
		})
	}
}

// path returns the name on this machine of a file in the directory of l.
func (l login) path(name string) string {
	pid, err := l.c.HostPID(l.node, 1)
	check(l.t, err)
	return procfs.Default.Path(pid, "root", l.as.Dir, name)
}

// copyTo copies the directory of l to another node, without the times of its files.
func (l login) copyTo(to login) login {
	to.as.Dir = l.as.Dir
	check(l.t, exec.Command("cp", "-rT", "--preserve=mode,ownership", l.path(""), to.path("")).Run())
	return to
}

// forge changes the manifest of version 1 in the directory saved, and gives it the right checksum.
func (l login) forge(change func(*checkpoint.Manifest)) {
	b, err := os.ReadFile(l.path("saved/1.manifest"))
	check(l.t, err)
	m, err := checkpoint.Decode(b)
	check(l.t, err)
	change(m)
	b, err = m.Encode()
	check(l.t, err)
	check(l.t, os.WriteFile(l.path("saved/1.manifest"), b, 0))
}

// begin starts a command that creates the file ready, and returns its PID.
func (l login) begin(command string) string {
	l.t.Helper()
	return l.run(command + ` </dev/null >>out 2>&1 & until [ -e ready ]; do sleep 0.02; kill -0 $!; done; echo $!`)
}

// awaitEnd waits until a process has ended, and no orphan of it is a zombie.
func (l login) awaitEnd(pid string) {
	l.await("ps -p "+pid+" >/dev/null || pgrep -P 1 -r Z || echo gone", "gone")
}

// kill kills a process, and waits until its children no longer have the file out open.
func (l login) kill(pid string) {
	l.run("kill -9 " + pid)
	l.await(`find /proc/[0-9]*/fd -lname "$PWD/out" 2>&- | wc -l`, `^0$`)
	l.awaitEnd(pid)
}

// replaceCrashedAgent waits until the agent of l's node has ended, and starts a new one.
func (l login) replaceCrashedAgent() {
	l.t.Helper()
	if _, ok := wait.Until(patience, func() bool { a, err := l.c.Agent(l.node); return err == nil && !a.Running }); !ok {
		l.t.Fatalf("the agent of %s has not ended", l.node)
	}
	_, err := l.c.AgentStart(l.node)
	check(l.t, err)
}

// detach restarts the job in saved, which must see itself as pid. It returns the PID that the node sees.
func (l login) detach(pid string) string {
	l.t.Helper()
	var r jobs.Restarted
	check(l.t, json.Unmarshal([]byte(l.run("mosixctl restart --detach --json saved 2>said || cat said")), &r))
	if fmt.Sprint(r.InnerPID) != pid {
		l.t.Fatalf("process %s continues as %+v", pid, r)
	}
	return fmt.Sprint(r.PID)
}

// counter prints the numbers from 1 to 20, and waits for the file goN after line N, if stopN exists.
const counter = `sh -c 'for i in $(seq 20); do echo $i; while [ -e stop$i -a ! -e go$i ]; do : >ready; : >at$i; sleep 0.05; done; done; exit 5'`

// notices matches what mosixctl says before it continues a job.
const notices = `^(?:mosixctl: .*\n)+`

const twenty = `seq 20 | cmp - out`

func TestRestart(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "restart", Nodes: 2}, "state", "occupy")
	stopped := func(u login) string {
		pid := u.begin("state")
		u.expect("mosixctl explain "+pid, 0, `checkpoint yes`)
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 0, `^Saved 4 processes .* as checkpoint 1 in saved`)
		u.awaitEnd(pid)
		u.expect("mosixctl explain "+pid, 1, `it was saved, as mosixctl explain --ended`)
		u.expect("mosixctl explain --ended "+pid, 0, `It was saved in a checkpoint.*\nsaved in   /.*/saved;`)
		return pid
	}
	whole := func(u login) {
		u.t.Helper()
		u.expect("touch go; mosixctl restart saved || echo $?; cat out log", 0, notices+`7\nwhole\none\ntwo$`)
	}
	scene("same-pids", func(u login) {
		// Any new thread on the node can take a free PID first. The job must then continue in a namespace.
		for range 3 {
			pid := stopped(u)
			u.expect("stat -c %a saved saved/* | sort -u", 0, `^600\n700$`)
			outer := u.detach(pid)
			u.expect("mosixctl checkpoint --stop "+outer+" saved", 0, `checkpoint 2`)
			u.awaitEnd(outer)
			if whole(u); outer == pid {
				return
			}
			u.run("rm -r ./*")
		}
		u.t.Error("none of three jobs has got its free PIDs without a namespace")
	})
	scene("runs-on", func(u login) {
		pid := u.begin("state")
		u.run("for i in 1 2 3; do mosixctl checkpoint " + pid + " saved; done")
		u.expect("mosixctl restart saved", 125, `still runs as process `+pid+`, and writes .*/log`)
		u.run("touch go")
		u.await("cat out", `^whole$`)
	})
	scene("taken-pids-and-a-younger-kernel", func(u login) {
		pid := stopped(u)
		u.root().await("occupy "+pid, `^taken$`)
		u.forge(func(m *checkpoint.Manifest) { m.Kernel, m.Monotonic = "another", m.Monotonic+int64(time.Hour) })
		outer := u.detach(pid)
		if outer == pid {
			u.t.Fatalf("process %s has got a PID that is taken", pid)
		}
		u.expect("awk '/^monotonic/ {print ($2 > 3000)}' /proc/"+outer+"/timens_offsets", 0, `^1$`)
		u.run("mosixctl checkpoint --stop " + outer + " saved")
		u.awaitEnd(outer)
		whole(u)
	})
	scene("another-node-and-place", func(u login) {
		stopped(u)
		u = u.copyTo(u.on("n2"))
		u.expect(`mv $PWD ../moved; cd ../moved; touch go; mosixctl restart saved`, 125, `(?s)Cannot open .*/log: no such file.*--map`)
		u.as.Dir = "/home/user1/moved"
		u.expect(`mosixctl restart --map /home/user1/another-node-and-place=. saved || echo $?; cat out`, 0, notices+`7\nwhole$`)
	})
	scene("away", func(u login) {
		pid := u.begin(`sh -c 'i=0; : >ready; until [ -e go ]; do i=$((i+1)); done; echo done'`)
		u.run("mosixctl migrate " + pid + " n2; mosixctl checkpoint " + pid + " saved")
		u.await("mosixctl explain "+pid, `runs on +n2`)
		u.kill(pid)
		u.run("mosixctl migrate " + u.detach(pid) + " n2; touch go")
		u.await("cat out", `^done$`)
	})
	// A signal that is sent just before the freeze takes effect only after it.
	scene("stopped-or-continued-in-freeze", func(u login) {
		const point = "checkpoint-after-freeze"
		const family = `/usr/bin/python3 -c 'import os, signal, sys, threading, time
child = os.fork()
if child == 0:
    threading.Thread(target=signal.pause).start()
    open("child", "w").write(str(os.getpid()))
    signal.pause()
while not os.path.exists("child") or not os.path.getsize("child"): time.sleep(0.01)
if sys.argv[1] == "CONT":
    os.kill(child, signal.SIGSTOP)
    os.waitpid(child, os.WUNTRACED)
open("ready", "w")
while not os.path.exists("go"): time.sleep(0.01)
status = os.waitpid(child, os.WUNTRACED | os.WCONTINUED)[1]
print("STOP" if os.WIFSTOPPED(status) else "CONT" if os.WIFCONTINUED(status) else status)
os.kill(child, signal.SIGKILL)' `
		for _, signal := range []string{"STOP", "CONT"} {
			u.run("rm -rf child ready go out saved")
			pid := u.begin(family + signal)
			check(u.t, u.c.Arm("n1", point+" block"))
			u.run("(mosixctl checkpoint --stop " + pid + " saved; echo end) >said 2>&1 &")
			wait.For(u.t, point, func() bool { return u.c.Hit("n1", point) })
			u.run("kill -" + signal + " $(cat child)")
			check(u.t, u.c.Disarm("n1"))
			u.await("cat said", `(?s)^Saved 2 processes.*end$`)
			u.awaitEnd(pid)
			u.detach(pid)
			u.run("touch go")
			u.await("cat out", signal+"$")
		}
	})
	scene("two-at-once", func(u login) {
		const point = "checkpoint-after-round"
		pid := u.begin("touch stop5; " + counter)
		check(u.t, u.c.Arm("n1", point+" delay 1s once"))
		u.background("mosixctl checkpoint " + pid + " first")
		wait.For(u.t, point, func() bool { return u.c.Hit("n1", point) })
		u.run("mosixctl checkpoint " + pid + " second; touch go5")
		u.await("ls first", `manifest`)
		u.await(twenty+" && echo same", `^same$`)
	})
	scene("versions", func(u login) {
		pid := u.begin("touch stop5 stop9 stop12; " + counter)
		u.run("mosixctl checkpoint --keep 2 " + pid + " saved; mosixctl checkpoint " + pid + " saved; touch go5")
		u.await("ls", "at9")
		u.run("mosixctl checkpoint " + pid + " saved; touch go9")
		u.await("ls", "at12")
		u.kill(pid)
		u.run("touch go12")
		u.expect("mosixctl checkpoints saved", 0, `^VERSION .*\n +2 .* n1 +`+pid+` .*\n +3 .*sh -c for.*$`)
		u.expect("mosixctl restart --version 1 saved", 125, `no checkpoint with version 1`)
		u.expect("mosixctl restart saved || echo $?; "+twenty+"; cat saved/tail-*-out", 0, notices+`5\n10\n11\n12$`)
		u.expect("mosixctl restart --version 2 saved || echo $?; "+twenty, 0, notices+`5$`)
	})
	scene("changed-files", func(u login) {
		stopped(u)
		u.run(`cp -p log mapped ..; echo more >>log; printf X | dd of=mapped conv=notrunc status=none; echo more | tee -a data*`)
		u.expect("mosixctl restart --detach saved", 3, `(?s)/data . has changed.*/mapped has changed.*--force`)
		u.expect("cat log; : >log; mosixctl restart saved", 125, `^one\nmore\n(?s).*/log has 0 bytes, and had 4`)
		u.expect("mosixctl restart --detach --force saved", 0, `continues`)
	})
	scene("other-writers", func(u login) {
		pid := u.begin(`touch stop5; sh -c '"$@"; echo end' - ` + counter)
		u.run("mosixctl checkpoint " + pid + " saved; kill -9 " + pid)
		u.awaitEnd(pid)
		u.expect("mosixctl restart saved", 125, `still runs as process`)
		u.run("touch go5")
		u.await(twenty+" && ! pgrep -f '^sh -c for' && echo same", `^same$`)
		writer := u.run("sleep 600 >>out 2>&1 & echo $!")
		u.expect("mosixctl restart saved", 125, `process `+writer+` writes it too`)
		u.run("kill " + writer)
		u.awaitEnd(writer)
		const endsFirstThread = "import ctypes, threading, time; threading.Thread(target=time.sleep, args=[600]).start(); ctypes.CDLL(None).syscall(60, 0)"
		writer = u.run("ln out alias; /usr/bin/python3 -c '" + endsFirstThread + "' >>alias 2>&1 & echo $!")
		u.await("grep State /proc/"+writer+"/status", "zombie")
		u.expect("mosixctl restart saved", 125, `process `+writer+` writes it too`)
		u.run("kill " + writer + "; " + twenty)
	})
	scene("changed-input", func(u login) {
		pid := u.begin("seq 100000 >in; touch stop5; " + counter + " 3<in")
		u.run("mosixctl checkpoint --stop " + pid + " saved; printf X | dd of=in bs=1 seek=300000 conv=notrunc status=none")
		u.expect("mosixctl restart saved", 125, `/in has changed`)
	})
	scene("changed-library", func(u login) {
		u.run(`mkdir lib; cp $(ldd /bin/sh | awk '/libc\./ {print $3}') lib; cp /bin/sh .; touch stop5`)
		// The loader of a child could have that library open, and a restart needs all open files.
		pid := u.begin("LD_LIBRARY_PATH=$PWD/lib ./" + strings.Replace(counter, "'", "'unset LD_LIBRARY_PATH; ", 1))
		u.run("mosixctl checkpoint --stop " + pid + " saved; rm sh lib/*; touch go5")
		u.expect("mosixctl restart saved || echo $?; "+twenty, 0, notices+`5$`)
	})
	scene("terminal", func(u login) {
		// The job must not fork. If Ctrl-Z stops a child of vfork before its execve, Linux does not stop the parent.
		first := u.terminal(`sh -c 'echo $$ >pid; echo first; read a; echo "got $a"; read b'`)
		first.press("", "first")
		u.run("mosixctl checkpoint --stop $(cat pid) saved")
		next := u.terminal("bash --norc")
		next.press("mosixctl restart saved\r", "continues as process")
		next.press("this\r", "got this")
		next.press("\x1a", "Stopped")
		next.press("fg\r", `(?s)Stopped.*\nmosixctl restart saved`)
		// bash prints that line before it hands over the terminal. Until then, Ctrl-C would go to bash.
		u.await(`ps -o stat= -p $(pgrep -f '^sh -c echo .. >pid; echo first')`, `^S\S*\+$`)
		next.press("\x03", `(?s)\^C.*\$ *(\n|$)`)
		next.press("echo status $?\r", "status 130")
	})
	scene("another-vendor", func(u login) {
		pretend := func(m *checkpoint.Manifest) { m.CPU.Vendor = "another" }
		const job = "sh -c ': >ready; until [ -e go ]; do :; done; exit 7'"
		u.run("mosixctl checkpoint --stop " + u.begin(job) + " saved")
		u.forge(pretend)
		u.expect("touch go; mosixctl restart saved", 125, "another vendor")
		u.expect("mosixctl restart --force saved", 7, "")

		u.run("rm -r go ready saved")
		u.run("mosixctl checkpoint --stop " + u.begin("mosixctl run --portable --on home -- "+job) + " saved")
		u.forge(pretend)
		u.expect("touch go; mosixctl restart saved", 7, "")
	})
	for _, golden := range []string{"golden", "golden2", "golden3"} {
		scene(golden, func(u login) {
			check(u.t, os.CopyFS(u.path("saved"), os.DirFS(source(u.t, "migrator/checkpoint/testdata/"+golden))))
			u.forge(func(m *checkpoint.Manifest) { m.CPU = eligible.LocalCPU() }) // its program uses no special instruction
			u.root().run("chown -R user1 saved")
			u.expect("printf 'before\\n' >out; touch go; mosixctl restart --map /home/user1/golden=. saved || echo $?; cat out", 0, notices+`42\nbefore\nafter$`)
			if golden == "golden3" {
				u.expect("test -p fifo -a -S socket; tail -c 3 copy", 0, `^ELF$`)
			}
		})
	}
}

func TestCheckpointFails(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "unsaved", Nodes: 1}, "state")
	scene("refused", func(u login) {
		pid := u.run(`exec 2>/dev/null; sleep 600 | { bash -c 'exec 4<>/dev/ptmx 5</proc/self/stat; echo $$ >ready; sleep 600; :'; :; } >out &
			until [ -s ready ]; do sleep 0.02; done; cat ready`)
		const all = `(?s)cannot open again.*fd 4.*ptmx.*fd 5.*a pipe to a process.*fd 0`
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, all)
		u.expect("mosixctl explain "+pid, 0, `checkpoint no: 2 reasons(?s).*`+all)
		u.expect("mosixctl restart saved", 125, `^mosixctl: there is no checkpoint in saved$`)
		u.expect("mosixctl checkpoint "+pid+" .", 1, `has other files than checkpoints`)
		u.expect("mosixctl checkpoint $$ saved; :", 3, `give the command from another shell`)
		other := u.su("user2")
		other.as.Dir = ""
		other.expect("mosixctl checkpoint "+pid+" saved", 3, `^[^\n]*not yours[^\n]*$`)
		other.expect("mosixctl redirect --stdout taken "+pid, 3, `not yours`)
		u.run("kill " + pid)
	})
	scene("changed-while-copied", func(u login) {
		const point = "checkpoint-after-round"
		for change, want := range map[string]string{
			`libc.msgsnd(libc.msgget(0, 0o600), b"12345678", 0, 0)`:     `System V`,
			`libc.timer_create(2, None, ctypes.byref(ctypes.c_long()))`: `CPU-time clock`,
			`os.open("fifo", os.O_RDWR)`:                                `pipe`,
		} {
			neighbour := u.run("rm -f ready fifo change changed; mkfifo fifo change changed; sleep 600 <>fifo >&- 2>&- & echo $!")
			pid := u.begin(`/usr/bin/python3 -c 'import ctypes, os; libc = ctypes.CDLL(None); open("ready", "w"); os.system("cat change"); ` +
				change + `; os.system(": >changed"); libc.pause()'`)
			check(u.t, u.c.Arm("n1", point+" block"))
			u.run("(mosixctl checkpoint " + pid + " saved || echo status $?; echo end) >said 2>&1 &")
			_, hit := wait.Until(patience, func() bool { return u.c.Hit("n1", point) })
			u.run(": >change; cat changed")
			if check(u.t, u.c.Disarm("n1")); !hit {
				u.t.Fatal("the agent has not reached " + point)
			}
			u.await("cat said", `end$`)
			u.expect("kill "+pid+" "+neighbour+"; rm -rf saved; cat said", 0, `(?s)`+want+`.*status 3`)
		}
	})
	scene("doomed", func(u login) {
		pid := u.sleeper("doomed")
		defer u.run("kill -9 " + pid)
		u.run("kill -STOP " + pid)
		u.await("ps -o stat= -p "+pid, `^T`)
		u.expect("kill "+pid+"; mosixctl checkpoint "+pid+" saved", 1, `about to end by signal 15`)
	})
	scene("damaged", func(u login) {
		pid := u.begin("touch stop5; " + counter)
		u.run("mosixctl checkpoint --stop " + pid + " whole; touch go5; echo tail >>out")
		for damage, want := range map[string]string{
			"printf XXXX | dd of=saved/1.pages bs=1 seek=9000 conv=notrunc status=none":   `1.pages is damaged`,
			"printf XXXX | dd of=saved/1.manifest bs=1 seek=900 conv=notrunc status=none": `manifest is damaged`,
			"truncate -s -1 saved/1.pages":                  `1.pages is cut short`,
			"truncate -s 5000 saved/1.manifest":             `cut short`,
			"rm saved/1.pages":                              `1.pages is missing`,
			"cp /bin/sh saved/1.manifest":                   `not a manifest of mosix`,
			"sed -i '1s/point 3/point 4/' saved/1.manifest": `format 4: a newer mosix`,
			"truncate -s 260M saved/1.manifest":             `manifest is damaged`,
			"truncate -s 260M saved/job.json":               `the limit is`,
			"truncate -s 100G saved/1.manifest":             `the limit is`,
			"rm saved/1.manifest; mkfifo saved/1.manifest":  `not a regular file`,
			"ln -sf /etc/passwd saved/1.pages":              `escapes`,
		} {
			u.expect("rm -rf saved; cp -a whole saved; "+damage+"; prlimit --data=$((256<<20)) mosixctl restart saved", 125, `^mosixctl: [^\n]*`+want+`[^\n]*$`)
		}
		u.expect("tail -n 2 out; pgrep -xf 'mosix-restart' || :", 0, `^5\ntail$`)
		u.root().expect("mosixctl restart whole", 125, `belongs to the user with UID`)
		u.root().expect("cp -r whole roots; mosixctl restart roots", 125, `would run as root`)
		u.expect("mosixctl checkpoint "+u.sleeper("other")+" whole", 1, `checkpoint of another job`)
		u.expect("mosixctl restart --force whole || echo $?; "+twenty, 0, notices+`5$`)
	})
	scene("crafted", func(u login) {
		u.root().run("mkdir /tmp/roots; echo secret >/tmp/secret2; umask 077; echo secret >/tmp/secret")
		pid := u.begin(`sh -c ': >ready; until [ -e go ]; do sleep 0.05; done; id -u; grep ^Cap[PEA] /proc/$$/status; ulimit -Hl; cat /tmp/secret'`)
		u.run("mosixctl checkpoint --stop " + pid + " saved; touch go")
		u.forge(func(m *checkpoint.Manifest) {
			m.Monotonic += int64(time.Hour) // with no_new_privs it gets a user namespace, and capabilities while it is built
			for i := range m.Rights {
				const all = ^uint64(0)
				m.Rights[i] = checkpoint.Rights{Caps: checkpoint.Caps{Inheritable: all, Permitted: all, Effective: all, Bounding: all, Ambient: all}}
			}
			m.ByRoot = true
			for _, p := range m.Processes {
				if p.Zombie == nil {
					p.Image.UID, p.Image.GID, p.Image.Exe, p.Image.Limits[8] = 0, 0, "/bin/su", [2]uint64{1 << 60, 1 << 60}
				}
			}
		})
		limit := u.run("ulimit -Hl")
		powerless := fmt.Sprintf(`%d\n(Cap...:\t0+\n){3}%s\n.*Permission denied$`, lab.User1ID, limit)
		u.expect("mosixctl restart saved || cat out", 0, notices+powerless)
		u.expect("setpriv --no-new-privs mosixctl restart --force saved || cat out", 0, notices+`.*as nobody.*\n`+powerless)
		u.expect("setpriv --no-new-privs mosixctl restart --force saved 2>said || cat said", 0, `as nobody`)
		u.forge(func(m *checkpoint.Manifest) {
			m.Files[0] = checkpoint.File{Kind: checkpoint.Regular, Path: "/tmp/secret"}
		})
		u.expect("mosixctl restart --force saved", 125, `Cannot open /tmp/secret: permission denied`)
		u.forge(func(m *checkpoint.Manifest) {
			m.Copies = []checkpoint.Copy{{Path: "/tmp/secret2"}, {Path: "/tmp/roots/new"}}
		})
		u.expect("mosixctl restart --force saved", 125, `(?s)/tmp/secret2: permission denied.*/tmp/roots/new: permission denied`)
	})
	scene("full-disk", func(u login) {
		u.root().run("mkdir saved; mount -t tmpfs -o size=8M,uid=user1 small saved")
		pid := u.begin("touch stop5 stop9; " + counter)
		u.run("mosixctl checkpoint " + pid + " saved; touch go5; cat /dev/zero >saved/filler 2>&- || :")
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 1, `^mosixctl: process \d+ is not saved, and runs on: [^\n]*no space left on device$`)
		u.await("ls", "at9")
		u.kill(pid)
		u.run("touch go9")
		u.expect("mosixctl restart saved", 125, `^[^\n]*no space left on device$`)
		u.expect("wc -l <out; rm saved/filler; mosixctl restart saved || echo $?; "+twenty, 0, `^9\n`+notices[1:]+`5$`)
	})
	for _, point := range []string{"round", "freeze", "job"} {
		scene("agent-dies-after-"+point, func(u login) {
			pid := u.begin("state")
			u.run("mosixctl checkpoint " + pid + " saved")
			check(u.t, u.c.Arm("n1", "checkpoint-after-"+point+" crash once"))
			u.expect("mosixctl checkpoint --stop "+pid+" saved", 1, `runs on|may still run`)
			u.replaceCrashedAgent()
			check(u.t, u.c.WaitAgent("n1", patience))
			u.expect("mosixctl checkpoints saved; touch go", 0, `\n +[12] .*state$`)
			u.await("cat out", `^whole$`)
		})
	}
}

func TestRunWithCheckpoints(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "saving", Nodes: 1}, "state")
	// twoMore waits until a checkpoint is complete that began after now.
	twoMore := func(u login, dir string) {
		u.t.Helper()
		u.run(`last() { mosixctl checkpoints ` + dir + ` 2>&- | awk 'END {print $1 + 0}'; }; n=$(last); while [ $(last) -lt $((n + 2)) ]; do sleep 0.1; done`)
	}
	scene("command", func(u login) {
		const run = "mosixctl run --checkpoint 200ms --dir saved -- " + counter
		pid := u.begin("mkdir other; ln -s ../saved other; touch stop5; setsid " + run)
		twoMore(u, "saved")
		u.expect(run+" </dev/null", 125, `still runs`)
		u.run("kill -9 -" + pid + "; touch go5")
		u.await("pgrep -s "+pid+" || echo gone", "gone")
		u.expect("cd other; "+run+" </dev/null", 125, `belongs to this command in /home/user1/command;`)
		u.expect("mosixctl run --checkpoint 1m --dir saved -- true </dev/null", 125, `belongs to another command`)
		for range 2 {
			u.expect(run+" </dev/null >>out || echo $?; "+twenty, 0, notices+`5$`)
		}
		u.expect("mosixctl restart saved", 125, `has finished with status 5`)
		u.expect("mosixctl run --checkpoint 1m -- true", 125, `both --checkpoint TIME and --dir DIR`)
	})
	scene("with", func(u login) {
		const run = `mosixctl run --checkpoint 1h --dir saved --with job -- sh -c 'echo a >job/log; : >ready; until [ -e go ]; do sleep 0.05; done; cat job/log'`
		u.expect(run+" </dev/null", 2, `--with.*no such file`)
		pid := u.begin("mkdir job; " + run)
		u.run("kill " + pid)
		u.awaitEnd(pid)
		u.expect("rm job/log; touch go; "+run+" </dev/null; cat out", 0, notices+`a$`)
	})
	scene("select", func(u login) {
		const run = `mosixctl run --select 'cpus < 9876' --checkpoint 200ms --dir saved -- sh -c ': >ready; until [ -e go ]; do sleep 0.05; done; : >on; exec sleep 600'`
		pid := u.begin(strings.Replace(run, "< 9876", "> 0", 1))
		u.await("ls saved", `manifest`)
		u.run("kill " + pid)
		u.awaitEnd(pid)
		pid = u.run("touch go; " + run + " </dev/null >>out 2>&1 & until [ -e on ]; do sleep 0.02; done; echo $!")
		defer u.run("kill " + pid)
		u.root().await("cat /run/mosix/locks.json", `9876`)
	})
	scene("ends", func(u login) {
		const run = `mosixctl run --checkpoint 200ms --dir saved -- sh -c 'trap "" HUP; : >ready; until [ -e go ]; do sleep 0.05; done; echo done; exit 255'`
		u.expect(strings.Replace(run, "run", "run --on n9", 1)+" </dev/null", 125, `n9`)
		pid := u.begin(run)
		u.run("kill -HUP " + pid)
		twoMore(u, "saved")
		twoMore(u, "saved")
		u.run("touch go")
		u.awaitEnd(pid)
		u.expect(run+" </dev/null || echo $?", 0, `already finished.*\n255$`)
	})
	scene("unnoticed", func(u login) {
		u.expect("mosixctl run --checkpoint 100ms --dir saved -- state remap </dev/null", 0, `^remapped$`)
	})
	scene("refused", func(u login) {
		const run = `mosixctl run --checkpoint 1h --dir saved -- sh -c ': >ready; until [ -e go ]; do sleep 0.05; done'`
		u.begin("{ until [ -e go ]; do sleep 0.05; done | " + run + "; }")
		u.await("cat out", `no checkpoint: `)
		u.run("touch go")
	})
	scene("interrupted", func(u login) {
		const run = `mosixctl run --checkpoint 200ms --dir saved -- sh -c 'trap "exit 1" TERM; : >ready; until [ -e go ]; do sleep 0.05; done; echo done'`
		pid := u.begin("setsid " + run)
		twoMore(u, "saved")
		u.run("kill -TERM -" + pid)
		u.awaitEnd(pid)
		u.expect("touch go; "+run+" </dev/null >>out; cat out", 0, notices+`done$`)
	})
	scene("terminated", func(u login) {
		const run = "mosixctl run --checkpoint 1h --dir saved -- " + counter
		pid := u.begin("touch stop5; " + run)
		u.run("kill " + pid)
		u.awaitEnd(pid)
		u.expect("touch go5; "+run+" </dev/null >>out || echo $?; "+twenty, 0, notices+`5$`)
	})
	scene("ends-just-after-SIGTERM", func(u login) { // its input keeps it from being saved
		const run = `mosixctl run --checkpoint 1h --dir saved -- sh -c ': >ready; until [ -e go ]; do sleep 0.05; done; echo booked'`
		u.run("mkfifo in; exec 3<>in; " + run + " <in >out 2>said 3>&- & until [ -e ready ]; do sleep 0.02; done; kill $!; sleep 1; touch go; wait")
		u.expect(run+" </dev/null >>out 2>said; cat out", 0, `^booked$`)
	})
	scene("forks-at-SIGTERM", func(u login) { // like dash in vfork, it blocks all signals for a moment
		const run = "mosixctl run --checkpoint 1h --dir saved -- perl -MPOSIX job.pl"
		u.write("job.pl", `($all = POSIX::SigSet->new)->fillset; sigprocmask SIG_BLOCK, $all; kill TERM, getppid if -p STDIN;
			select undef, undef, undef, 0.1; sigprocmask SIG_UNBLOCK, $all; sleep 1; print "booked\n"`)
		u.run("mkfifo in; exec 3<>in; " + run + " <in >out 2>said 3>&- & wait")
		u.expect(run+" </dev/null >>out 2>said; cat out", 0, `^booked$`)
	})
	scene("both-get-SIGTERM", func(u login) {
		const run = `mosixctl run --checkpoint 1h --dir saved -- sh -c 'trap "exit 0" TERM; echo $$ >pid; : >ready; until [ -e go ]; do sleep 0.05; done; echo done'`
		pid := u.begin(run)
		u.run("kill " + pid + " $(cat pid)")
		u.awaitEnd(pid)
		u.run("touch go; " + run + " </dev/null >>out")
		u.expect("cat out", 0, `done$`)
	})
	scene("here-document-and-SIGUSR1", func(u login) {
		const run = `setsid mosixctl run --checkpoint 1h --dir saved -- sh -c 'trap "" USR1; read a; echo $a; : >ready; until [ -e go ]; do sleep 0.05; done; cat'`
		pid := u.run("printf 'a\nb\n' | " + run + " >>out 2>&1 & until [ -e ready ]; do sleep 0.02; done; echo $!")
		u.run("kill -USR1 -" + pid + "; sleep 0.2; kill " + pid)
		u.awaitEnd(pid)
		u.expect("touch go; "+run+" </dev/null >>out 2>said; grep -v mosixctl out", 0, `^a\nb$`)
	})
	scene("child-survives", func(u login) {
		const run = `mosixctl run --checkpoint 200ms --dir saved -- sh -c 'echo $$ >pid; exec >/dev/null 2>&1; sh -c ": >ready; until [ -e go ]; do sleep 0.05; done"; :'`
		pid := u.begin(run)
		twoMore(u, "saved")
		u.run("kill -9 $(cat pid)")
		u.awaitEnd(pid)
		u.expect("timeout 20 "+run+" </dev/null", 125, `still runs`)
		u.run("touch go")
	})
	scene("under-flock", func(u login) {
		const run = `flock -n lock mosixctl run --checkpoint 1h --dir saved -- sh -c ': >ready; until [ -e go ]; do sleep 0.05; done; flock -n lock true || echo locked'`
		pid := u.begin(run)
		u.run("pkill -P " + pid)
		u.awaitEnd(pid)
		u.expect("touch go; flock lock true; "+run+" </dev/null >>out; cat out", 0, notices+`locked$`)
	})
	scene("swapped-streams", func(u login) {
		const run = `mosixctl run --checkpoint 1h --dir saved -- sh -c 'exec 3>&1 1>&2 2>&3; : >ready; until [ -e go ]; do sleep 0.05; done; echo 2; echo 1 >&2' </dev/null`
		piped := func(line string) string {
			return "{ { " + line + "; } 2>&1 >&4 4>&- | cat >errors; } 4>&1 | cat >results"
		}
		u.run(piped(run + " & until [ -e ready ]; do sleep 0.02; done; kill $!; wait"))
		u.expect("touch go; "+piped(run)+"; grep -x '[12]' results errors", 0, `^results:1\nerrors:2$`)
	})
	scene("queue", func(u login) {
		const run = `mosixctl run -j 2 --joblog log --resume --checkpoint 200ms --dir saved 'echo {} >>begun; echo a{}; : >ready{}; until [ {} = 1 -o -e go ]; do sleep 0.05; done; echo b{}' ::: 1 2 3`
		pid := u.run(run + " >out 2>&1 & until [ -e ready2 -a -e ready3 ]; do sleep 0.02; done; echo $!")
		twoMore(u, "saved/2")
		twoMore(u, "saved/3")
		u.run("kill " + pid)
		u.awaitEnd(pid)
		u.await("pgrep -f 'echo [23] >>begu[n]' || echo gone", "gone")
		u.expect("touch go; "+strings.Replace(run, "::: 1 2 3", "::: 1 4 5", 1), 125, `saved/2 has a checkpoint of a job with other inputs`)
		u.expect("head -n 2 out; "+run+"; sort begun; ls saved; wc -l <log", 0, `^a1\nb1\na2\nb2\na3\nb3\n1\n2\n3\n4$`)
	})
	scene("terminated-queue", func(u login) {
		const run = `mosixctl run --joblog log --resume --checkpoint 1h --dir saved 'echo {} >>begun; echo a; : >ready; until [ -e go ]; do sleep 0.05; done; echo b' ::: 1`
		pid := u.begin(run)
		u.run("kill " + pid)
		u.awaitEnd(pid)
		u.expect("touch go; "+run+"; cat begun", 0, `^a\nb\n1$`)
	})
}

func TestRehome(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "rehome", Nodes: 2, Configure: func(node id.Node, c *config.Config) {
		c.Trust = map[id.Node]string{"n1": config.TrustNone, "n2": config.TrustAll}[node]
	}}, "state")
	scene("refused", func(u login) {
		pid := u.begin("touch stop5; " + counter)
		u.expect("mosixctl rehome "+pid+" n2", 3, `(?s)runs on here.*Cannot open /home/user1/refused/out.*copy it to that node`)
		u.root().expect("mosixctl rehome "+pid+" n2", 3, `root's rights`)
		there := u.on("n2")
		there.as.Dir = ""
		there.expect("ls .local/state/mosix; mosixctl rehome "+there.sleeper("far")+" n1", 3, `^mosixctl: .*does not trust the users of n2`)
		u.run("touch go5")
		u.await(twenty+" && echo same", `^same$`)
	})
	for point, survivor := range map[string]id.Node{"job": "n1", "kill": "n2"} {
		scene("agent-dies-after-"+point, func(u login) {
			pid := u.begin("touch stop5; " + counter)
			there := u.copyTo(u.on("n2"))
			check(u.t, u.c.Arm("n1", "checkpoint-after-"+point+" crash once"))
			out := u.expect("mosixctl rehome "+pid+" n2", 1, `has not moved`)
			u.replaceCrashedAgent()
			check(u.t, u.c.WaitReady(patience, nil))
			u.run("touch go5")
			there.run("touch go5")
			winner, loser := u, there
			if survivor == "n2" {
				winner, loser = there, u
				there.expect(regexp.MustCompile(`mosixctl restart \S+$`).FindString(out), 5, ``)
			}
			winner.await(twenty+" && echo same", `^same$`)
			loser.expect("wc -l <out", 0, `^5$`)
		})
	}
	scene("with-its-output", func(u login) {
		there := u.copyTo(u.on("n2"))
		said := u.run("mosixctl rehome " + u.begin("touch stop5; "+counter) + " n2")
		there.await(regexp.MustCompile(`mosixctl checkpoints \S+$`).FindString(said), `\n +1 .*\nThe job has finished with status 5`)
		there.run(twenty)
		u.expect("mosixctl events", 0, `ends here, and moves to n2 for good`)
		there.await("mosixctl events", `(?s)has moved here for good.*has ended\. It ended on n2`)
		there.expect("mosixctl explain --ended "+regexp.MustCompile(`process (\d+)`).FindStringSubmatch(said)[1], 0, `(?s)moved here for good.*ended on n2`)
	})
	scene("for-good", func(u login) {
		pid := u.begin("state")
		there := u.copyTo(u.on("n2"))
		u.expect("mosixctl rehome "+pid+" n2", 0, `^On n2, the job continues as process \d+`)
		u.awaitEnd(pid)
		check(u.t, u.c.Link("n1", "n2", true))
		_, _ = u.root().try("kill -9 -1")
		there.run("touch go")
		there.await("cat out log", `^whole\none\ntwo$`)
	})
}

func TestRedirect(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "redirect", Nodes: 2})
	scene("files", func(u login) {
		old := u.terminal(`sh -c 'echo $$ >pid; echo waiting; head -n 1 | cat; echo after >&2; until [ -e go ]; do sleep 0.05; done; echo last'`)
		old.press("", "waiting")
		u.await("pgrep -P $(cat pid) -x head", `\d`)
		u.expect("mosixctl redirect $(cat pid) --stdout missing/out", 1, `no such file`)
		u.run("echo earlier >out; echo typed >in; mosixctl redirect $(cat pid) --stdin in --stdout out --stderr out --nohup")
		old.cmd.Terminal.Close()
		u.run("kill -HUP $(cat pid); touch go")
		u.await("cat out", `^earlier\ntyped\nafter\nlast$`)
		u.expect("mosixctl redirect "+u.sleeper("half")+" --stdout new --stderr missing/err", 1, `descriptor 1 already leads to \S*/new`)
	})
	scene("session-leader", func(u login) {
		// Like xterm -e, pty.spawn hangs up when no process has its terminal open.
		u.run(`/usr/bin/python3 -c 'import pty, sys; print(pty.spawn(sys.argv[1:]))' sh -c 'echo $$ >pid; until [ -e go ]; do sleep 0.05; done; echo last' </dev/null >status 2>&1 &`)
		u.await("cat pid", `^\d+$`)
		u.run("mosixctl redirect $(cat pid) --stdin /dev/null --stdout out --stderr out; touch go")
		u.await("cat out status", `^last\n0$`)
	})
	scene("epoll", func(u login) {
		old := u.terminal(`/usr/bin/python3 -uc 'import os, select; e = select.epoll(); e.register(0, select.EPOLLIN); open("pid", "w").write(str(os.getpid())); print(6*7); print(e.poll(), input())'`)
		old.press("", "42")
		u.run("mkfifo in; exec 3<>in; mosixctl redirect $(cat pid) --stdin in --stdout out; echo typed >&3; sleep 600 >/dev/null 2>&1 &")
		u.await("cat out", `\[\(0, 1\)\] typed$`)
	})
	scene("attach", func(u login) {
		old := u.terminal("bash --norc")
		old.press(`sh -c 'echo $$ >pid; trap "echo int; exit" INT; echo "<$((6*7))>"; while read a; do echo "<$a>"; done'`+"\r", "<42>")
		old.press("old\r", "<old>")
		u.run("mosixctl migrate $(cat pid) n2")
		next := u.terminal("mosixctl attach $(cat pid)")
		u.await("readlink /proc/$(cat pid)/fd/0 /proc/$(pgrep -f '^mosixctl attach')/fd/0 | uniq -c", `^2 `)
		old.cmd.Terminal.Close()
		next.press("new\r", "<new>")
		next.press("\x03", "int")
		next.quit("")
	})
}
