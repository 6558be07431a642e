package usage

import (
	"errors"
	"os"
	"testing"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/wait"
)

func trustAll(_ id.Node, c *config.Config) { c.Trust = config.TrustAll }

// TestDetachedSweep takes 200 jobs through a logout, a restart of the agent, the loss of a host, and a rehome.
func TestDetachedSweep(t *testing.T) {
	cluster.Parallel(t)
	need(t, "perl")
	u := userOn(t, cluster.Start(t, lab.Options{Name: "sweep", Nodes: 3, Policy: "none", Configure: trustAll}), "n1")
	there := u.on("n2")
	u.c.ExpectErrors("its host was lost")
	const job = `my $n = shift; select(undef, undef, undef, 0.1) while -e "hold$n"; print "$n\n"; open(F, ">>ran"); print F "$n\n"`
	u.write("job", job)
	u.run("touch hold{50,51,120,121}")

	term := u.terminal(`bash -c 'mosixctl run --queue --detach -j 2 perl job ::: $(seq 200); read; kill -HUP 0'`)
	term.press("", `follow q1`)
	term.press("\n", "")
	u.await("pgrep -f 'kill -HU[P]' || mosixctl jobs", `q1 +n1 +running +49/200 +2 +0 .* perl job`)

	_, err := u.c.AgentKill("n1")
	check(t, err)
	u.expect("mosixctl jobs", 0, `running`)
	_, err = u.c.AgentStart("n1")
	check(t, errors.Join(err, u.c.WaitReady(patience, nil)))
	there.await("mosixctl jobs -A", `q1 +n1 +running +49/200`)

	other := u.su("user2")
	other.expect("mosixctl jobs -A", 0, `^You have no queues`)
	other.expect("mosixctl jobs cancel q1", 1, `no queue`)
	other.expect("HOME=~user1 mosixctl jobs follow q1", 125, `not a directory of yours`)
	u.run("chmod 755 . .local .local/state .local/state/mosix")
	other.expect("cat ~user1/.local/state/mosix/queues/q1/stdout", 1, `Permission denied`)
	u.root().expect("HOME=~user1 mosixctl jobs resume q1", 1, `not a directory of yours`)

	pid := u.await("pgrep -xf 'perl job 50'", `^\d+$`)
	u.run("mosixctl migrate " + pid + " n3")
	wait.Match(t, `n1/`+pid+`/\S+ home .*\{make `, func() string { return u.c.Recording().Last("") })
	_, err = u.c.AgentKill("n3")
	check(t, errors.Join(err, u.c.KillGuests("n3")))
	u.run("rm hold5?")
	u.await("mosixctl jobs", `119/200 +2 +0`)

	u.expect("mosixctl rehome q1 n2", 3, `runs on here.*lacks /home/user1/job`)
	there.write("job", job)
	const rehome = "rm -f said; mosixctl rehome q1 n2 2>said & until grep -qs 'waiting for 2' said; do sleep 0.05; kill -0 $!; done; "
	u.expect(rehome+"kill $!; wait $! || cat said", 0, `runs on here: interrupted`)
	there.run("touch hold150")
	u.expect(rehome+"rm hold*; wait $!", 0, `^On n2, the queue continues as q1, with 121 of 200`)
	u.expect("mosixctl jobs resume q1", 1, `has moved to n2`)
	u.run("sort -n ran | cmp - <(seq 121)")

	check(t, u.c.Link("n1", "n2", true))
	there.run("rm hold150; mosixctl jobs follow q1 >results; seq 200 | cmp - results; sort -n ran | cmp - <(seq 122 200)")
}

func TestRehomeOfQueues(t *testing.T) {
	shared := t.TempDir() + "/shared"
	check(t, errors.Join(os.Mkdir(shared, 0), os.Chmod(shared, 0o777)))
	scene := savingLab(t, lab.Options{Name: "requeue", Nodes: 2, Bind: []string{shared}, Configure: trustAll})
	const (
		jobs   = ` -j 2 'echo a{} $(cat where); [ {} != 2 ] || { :>ready; until [ -e go ]; do sleep 0.05; done; }; echo b{}' ::: 1 2 3`
		saved  = "mosixctl run --joblog log --checkpoint 1h --dir saved" + jobs
		follow = "touch go; mosixctl jobs follow | xargs"
	)
	// begin starts a queue whose second job waits. A job that starts later prints "new".
	begin := func(u, there login, line string) (pid string) {
		pid = u.begin("echo old >where; " + line)
		u.await("mosixctl jobs | tail -1", `running +2/3`)
		there.run("echo new >where")
		return pid
	}
	scene("now", func(u login) {
		there := u.copyTo(u.on("n2"))
		pid := begin(u, there, "mosixctl run"+jobs)
		u.run("mosixctl rehome --now " + pid + " n2")
		u.awaitEnd(pid)
		u.expect("cat out", 0, `^a1 old\nb1\n.*has moved to n2`)
		there.expect(follow, 0, `^a1 old b1 a2 new b2 a3 old b3$`)
	})
	scene("saved", func(u login) {
		there := u.copyTo(u.on("n2"))
		pid := begin(u, there, saved)
		there.run("touch log")
		u.expect("mosixctl rehome "+pid+" n2", 3, `has another \S+/log`)
		there.run("rm log")
		u.run("mkfifo saved/fifo")
		u.expect("mosixctl rehome "+pid+" n2", 1, `runs on here.*not a regular file`)
		u.await("pgrep -x sleep", `\d`)
		u.run("rm saved/fifo; mosixctl rehome " + pid + " n2")
		there.expect(follow, 0, `a1 old b1 a2 old b2 a3 old b3$`)
	})
	scene("shared", func(u login) {
		u.as.Dir = u.run(`echo $(dirname $(command -v mosixctl))/shared`)
		there := u.on("n2")
		u.run("mosixctl rehome " + begin(u, there, saved) + " n2")
		there.expect(follow+"; wc -l <log", 0, `a1 old b1 a2 old b2 a3 old b3\n4$`)
	})
}
