package usage

import (
	"errors"
	"os"
	"strings"
	"testing"

	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/lab"
	"mosix/migrator/checkpoint"
)

func TestRestartDrawsNewRandomBytes(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "random", Nodes: 2}, "random")
	for _, how := range []string{"plain", "moved", "format-1"} {
		scene(how, func(u login) {
			if u.run("touch go; random; rm -f go ready") == "none" {
				feature.Unless(u.t, errors.New("a vDSO with getrandom"))
			}
			pid, want := u.begin("random"), `emptied=1 \[secret\] \[(cache)?\]$`
			if how == "moved" {
				u.run("mosixctl migrate " + pid + " n2")
			}
			u.run("mosixctl checkpoint --stop " + pid + " saved; touch go")
			u.awaitEnd(pid)
			switch how {
			case "plain":
				want = `emptied=1 \[secret\] \[\]$`
			case "format-1":
				u.forge(func(m *checkpoint.Manifest) {
					for i := range m.Processes[0].Image.Areas {
						m.Processes[0].Image.Areas[i].Advice &^= image.Droppable
					}
				})
			}
			const restart = "mosixctl restart --version 1 saved 2>&-; cat out"
			if first := u.expect(restart, 0, want); first == u.expect(restart, 0, want) {
				u.t.Errorf("two restarts print %s", first)
			}
		})
	}
}

func TestJobRunsOnOneNode(t *testing.T) {
	shared := t.TempDir() + "/shared"
	check(t, errors.Join(os.Mkdir(shared, 0), os.Chmod(shared, 0o777)))
	local := savingLab(t, lab.Options{Name: "once", Nodes: 2, Bind: []string{shared}, Configure: func(_ id.Node, c *config.Config) { c.Trust = config.TrustAll }})
	scene := func(name string, play func(n1, n2 login)) {
		local(name, func(u login) {
			u.as.Dir = u.run(`d=$(dirname $(command -v mosixctl))/shared/` + name + `; mkdir $d; echo $d`)
			play(u, u.on("n2"))
		})
	}
	const (
		run     = "mosixctl run --checkpoint 200ms --dir saved -- " + counter
		refused = `still runs on n1;`
	)
	// crash ends all processes of the user on a node.
	crash := func(u login) {
		_, _ = u.try("kill -9 -1")
		u.root().await("pgrep -u user1 || echo gone", "gone")
	}

	scene("run", func(n1, n2 login) {
		pid := n1.begin("touch stop5; " + run)
		n1.await("ls saved", `manifest`)
		n2.expect(run+" </dev/null >>out", 125, refused)
		// Neither the supervisor nor the agent is needed for the refusal, nor for the start after a crash.
		n1.run("kill -9 " + pid)
		_, err := n1.c.AgentKill("n1")
		check(n1.t, err)
		n2.expect("mosixctl restart --detach --force saved", 3, refused)
		crash(n1)
		n2.expect("touch go5; "+run+" </dev/null >>out || echo $?; "+twenty, 0, notices+`5$`)
		_, err = n1.c.AgentStart("n1")
		check(n1.t, errors.Join(err, n1.c.WaitReady(patience, nil)))
	})
	scene("same-moment", func(n1, n2 login) {
		line := "touch stop5; (until [ -e start ]; do :; done; " + strings.Replace(run, "200ms", "1h", 1) + " >>out 2>>errors || echo $? >>errors) </dev/null >/dev/null 2>&1 &"
		n1.run(line)
		n2.run(line)
		n1.run("touch start")
		n1.await("cat errors", `^mosixctl: .* still runs on n[12];.*\n125$`)
		n1.run("touch go5")
		n1.await("tail -n 1 errors; "+twenty, `^5$`)
	})
	scene("checkpoint", func(n1, n2 login) {
		pid := n1.begin("touch stop5; " + counter)
		// The watcher must not keep the pipe open.
		n1.run("mosixctl checkpoint " + pid + " saved 7>&1 | cat")
		n2.expect("mosixctl restart saved", 125, refused)
		// Without the lock, as on a file system that has only local ones, the agents know it.
		n1.run("pkill -9 -f '^mosix-watcher'")
		n2.expect("mosixctl restart saved", 125, refused)
		n1.kill(pid)
		n2.detach(pid)
		n1.expect("mosixctl restart saved", 125, `still runs on n2;`)
		n2.run("touch go5")
		n2.await(twenty+" && ! pgrep -f '^mosix-watcher' && echo same", `^same$`)
	})
	scene("queue", func(n1, n2 login) {
		const queue = `mosixctl run -j 1 --joblog log --resume --checkpoint 1h --dir saved 'echo a{}; : >ready; until [ -e go ]; do sleep 0.05; done; echo b{}' ::: 1`
		pid := n1.begin(queue)
		n2.expect(queue, 125, `a queue .* `+refused)
		n1.run("kill -9 " + pid)
		n1.awaitEnd(pid) // it holds the lock of the queue until then
		n2.expect(queue+" || cat log.output/1.out", 0, `saved/1 `+refused+`.*\na1$`)
		crash(n1)
		n2.expect("touch go; "+queue+"; ls -A saved", 0, `^a1\nb1$`)
	})
	scene("finished-after-rehome", func(n1, n2 login) {
		run := strings.Replace(run, "exit 5", "exit 0", 1)
		pid := n1.begin("touch stop5; " + run)
		n1.await("ls saved", `manifest`)
		n1.run("mosixctl rehome $(pgrep -P " + pid + " -x sh) n2")
		n2.await("touch go5; mosixctl checkpoints saved", `finished with status 0`)
		n2.expect(run+" </dev/null >>out", 0, `has already finished`)
	})
	scene("rehome", func(n1, n2 login) {
		pid := n1.begin("touch stop5; " + run)
		n1.await("ls saved", `manifest`)
		n1.run("mosixctl rehome $(pgrep -P " + pid + " -x sh) n2")
		n1.expect(run+" </dev/null >>out", 125, `still runs on n2;`)
		n2.run("touch go5")
		n2.await(twenty+" && echo same", `^same$`)
	})
}

func TestStartWithoutCheckpointIsAnnounced(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "afresh", Nodes: 1})
	scene("killed", func(u login) {
		const run = `mosixctl run --checkpoint 1h --dir saved -- sh -c '[ -e go ] || kill -KILL $$' 2>&1 | cat`
		u.expect(run, 0, `^$`)
		u.expect("touch go; "+run, 0, `before its first checkpoint.*from its beginning`)
	})
}
