package usage

import (
	"regexp"
	"testing"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
)

// scratchJob makes the directory $t with the command mkdir. Between its gates, it changes files there that it had closed.
func scratchJob(mkdir string) string {
	return `sh -ec 'gate() { : >$1; until [ -e $2 ]; do sleep 0.05; done; }; ` + mkdir + `; one=$(mktemp); echo $t $one >names
		mkdir $t/old; mkfifo $t/fifo; echo 1 | tee $t/old/a $t/log >$one; gate ready go
		sleep 0.05; mkdir -p $t/new; mv $t/old/a $t/new; echo 2 | tee -a $t/log >>$one; gate counted end; test -p $t/fifo; echo $(cat $t/new/a $t/log $one); rm -r $t $one'`
}

func TestTemporaryFiles(t *testing.T) {
	scene := savingLab(t, lab.Options{Name: "scratch", Nodes: 2, Configure: func(_ id.Node, c *config.Config) { c.Trust = config.TrustAll }})
	const private, result = "t=$(mktemp -d)", `(?s)(^|\n)1 1 2 1 2$`
	crashed := func(u login, line string) {
		pid := u.begin(line)
		u.run("mosixctl checkpoint " + pid + " saved; touch go")
		u.await("ls", "counted")
		u.await("kill -STOP "+pid+"; pgrep -P "+pid+" -r R,S,D || echo none", "none") // an orphan hides the time of the end
		u.kill(pid)
		u.await("touch end; pgrep -f '^mosix-watcher' || echo gone", "gone")
	}
	scene("crash", func(u login) {
		crashed(u, scratchJob(private))
		u.expect("mosixctl restart --strict saved", 125, `not put back: .*/tmp/\S*/log, \S*/new, \S*/new/a, \S*/old/a`)
		u.expect(`read t one <names; mosixctl restart saved 2>&- || :; cat $t/log $t/new/a`, 0, `^1\n2\n1$`) // it ends at its mv
	})
	scene("many-and-a-program", func(u login) {
		pid := u.begin(`sh -ec 't=$(mktemp -d); echo $t >names; seq 3000 | split -a 4 -l 1 - $t/x; cp /bin/sh $t
			$t/sh -c ": >ready; until [ -e go ]; do sleep 0.05; done"; $t/sh -c "cat $t/x* | wc -l"'`)
		u.expect("mosixctl checkpoint --stop "+pid+" saved; rm -r $(cat names); touch go; ulimit -n 256; mosixctl restart saved; cat out", 0, `\n3000$`)
	})
	for name, mkdir := range map[string]string{"private": "t=$(mktemp -d -p /tmp)", "TMPDIR": private, "read": "t=/dev/shm/job$$; mkdir $t; : >$t/input; exec <$t/input"} {
		scene("reboot-"+name, func(u login) {
			crashed(u, "mkdir own; TMPDIR=$PWD/own/ "+scratchJob(mkdir))
			u.expect("rm -r $(cat names); mosixctl restart saved; cat out", 0, result)
		})
	}
	// Other programs may use each of these, so the restart says that it makes them again.
	for name, line := range map[string]string{
		"readable":    scratchJob("t=/tmp/job$$; mkdir $t"),
		"by-umask":    "umask 077; " + scratchJob("t=/tmp/job$$; mkdir $t"),
		"of-the-user": scratchJob("t=/tmp/cache-$(id -un); mkdir -m 700 $t"),
	} {
		scene(name, func(u login) {
			u.run("mosixctl checkpoint --stop " + u.begin(line) + " saved; rm -r $(cat names); touch go end")
			u.expect("mosixctl restart --strict saved; cat out", 0, `(?s)is made again.*`+result)
		})
	}
	scene("given", func(u login) {
		u.run("mosixctl checkpoint --stop " + u.begin("export GIVEN=$(mktemp -d); "+scratchJob("t=$GIVEN")) + " saved; rm -r $(cat names); touch end")
		u.expect(`read t one <names; mosixctl restart --detach saved; test ! -e $t; touch go`, 0, `continues`)
	})
	scene("lock-of-a-neighbour", func(u login) {
		pid := u.begin(`sh -c 'lock=/tmp/lock$$; echo $lock >names; : >ready; until [ -e go ]; do sleep 0.05; done; mkdir $lock && echo free'`)
		u.expect("sleep 0.05; mkdir $(cat names); mosixctl checkpoint --stop "+pid+" saved; rmdir $(cat names); mosixctl restart --strict saved", 125, `not in the checkpoint: /tmp/lock`)
		u.expect("touch go; mosixctl restart saved; cat out", 0, `may miss them.*\nfree$`)
	})
	scene("of-a-neighbour", func(u login) {
		pid := u.begin(scratchJob(private))
		u.run("mktemp >other; mosixctl checkpoint --stop " + pid + " saved; rm $(cat other); touch go end")
		u.expect("mosixctl restart saved; test ! -e $(cat other); cat out", 0, result)
	})
	scene("taken-by-another-user", func(u login) {
		u.run("mosixctl checkpoint --stop " + u.begin(scratchJob(private)) + " saved; touch go end")
		u.root().run("read t one <names; rm -r $t; mkdir -m 777 $t")
		u.expect("mosixctl restart --force saved", 125, `now belongs to another user`)
	})
	scene("busy", func(u login) {
		pid := u.begin(`sh -ec 't=$(mktemp -d); echo $t >names; n=0; : >ready; until [ -e go ]; do n=$((n+1)); echo $n >>$t/log; done; seq $n | cmp - $t/log; echo same'`)
		u.run("mosixctl checkpoint " + pid + " saved")
		u.kill(pid)
		u.expect("rm -r $(cat names); touch go; mosixctl restart saved; cat out", 0, `same$`)
	})
	scene("rehomed-after-a-restart", func(u login) {
		pid := u.begin(scratchJob(private))
		u.run("mosixctl checkpoint --stop " + pid + " saved")
		there := u.copyTo(u.on("n2"))
		u.run("sleep 0.05; mosixctl rehome " + u.detach(pid) + " n2")
		there.run("touch go end")
		there.await("cat out", result)
	})
	scene("rehomed-back", func(u login) {
		pid := u.begin(scratchJob(private))
		there := u.copyTo(u.on("n2"))
		pid = regexp.MustCompile(`process (\d+)`).FindStringSubmatch(u.run("mosixctl rehome " + pid + " n2"))[1]
		there.await("touch go; ls", "counted")
		there.expect("mosixctl rehome "+pid+" n1", 3, `/tmp/\S* on n1 differs`)
		u.run("rm -r $(cat names)")
		there.run("mosixctl rehome " + pid + " n1")
		u.await("touch end; cat out", result)
	})
	scene("rehomed-to-a-copy", func(u login) {
		pid := u.begin(`sh -c 't=$(mktemp); echo 1 >$t; echo $t >names; : >ready; until [ -e go ]; do sleep 0.05; done; cat $t'`)
		there := u.copyTo(u.on("n2"))
		there.run("echo 1 >$(cat names); touch go")
		u.run("mosixctl rehome " + pid + " n2")
		there.await("cat out", `^1$`)
	})
	for name, command := range map[string]string{"hard-links": "ln $t/f $t/twin", "unreadable": "chmod 200 $t/f"} {
		scene(name, func(u login) {
			defer u.run("touch go end")
			u.expect("mosixctl checkpoint "+u.begin(scratchJob(private+"; : >$t/f; "+command))+" saved", 0, `is not saved.*hard links`)
		})
	}
	scene("refused-at-first", func(u login) {
		pid := u.begin(`: >input; sh -ec 'exec <input; d=$PWD; cd $(mktemp -d); pwd >$d/names; mkdir ro; echo 1 | tee ro/a >b; chmod 555 ro
			: >$d/ready; until [ -e $d/go ]; do sleep 0.05; done; cat ro/a b'`)
		u.run("mosixctl checkpoint --stop " + pid + " saved; chmod -R u+w $(cat names); rm -r $(cat names); mv input away; touch go")
		u.expect("mosixctl restart saved", 125, `Cannot open \S*/input`)
		u.expect("test ! -e $(cat names); mv away input; mosixctl restart saved; cat out", 0, `\n1\n1$`)
	})
	scene("too-large", func(u login) {
		pid := u.begin(scratchJob(private + "; truncate -s 2G $t/large"))
		u.copyTo(u.on("n2"))
		u.expect("mosixctl rehome "+pid+" n2", 3, `too large.*copy it to that node`)
		u.expect("mosixctl checkpoint --stop "+pid+" saved; touch go end; mosixctl restart saved; cat out", 0, `(?s)too large.*`+result)
	})
}
