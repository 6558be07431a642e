package usage

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"mosix/cmd/mosixctl/cli/jobs"
	"mosix/internal/config"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/migrator/checkpoint"
)

// asFormat1 removes from a manifest what format 1 does not have about rights.
func asFormat1(m *checkpoint.Manifest) {
	m.Rights, m.ByRoot = nil, false
	for i := range m.Processes {
		m.Processes[i].Rights, m.Processes[i].Threads, m.Processes[i].DirInode = nil, nil, 0
	}
}

func TestRestartGivesNoRights(t *testing.T) {
	need(t, "setpriv", "unshare", "nsenter")
	scene := savingLab(t, lab.Options{Name: "rights", Nodes: 2, Configure: func(_ id.Node, c *config.Config) { c.Trust = config.TrustAll }}, "rights")
	// stop saves and ends the job that command starts.
	stop := func(u login, command string) {
		u.t.Helper()
		pid := u.begin(command)
		u.run("mosixctl checkpoint --stop " + pid + " saved; touch go")
		u.awaitEnd(pid)
	}
	const (
		wait   = `: >ready; until [ -e go ]; do sleep 0.05; done; `
		report = `sh -c '` + wait + `grep -E "^(Uid|Groups|CapEff|NoNewPrivs)" /proc/$$/status | xargs'`
		nobody = "setpriv --reuid 65534 --regid 65534 --clear-groups "
	)
	user1 := fmt.Sprintf("setpriv --reuid %d --regid %[1]d ", lab.User1ID)
	asRoot := func(u login) login {
		u.run("chmod 777 . && chmod 755 ..")
		return u.root()
	}

	scene("root", func(u login) {
		u = asRoot(u)
		stop(u, "rights drop")
		u.expect("mosixctl restart saved; cat out", 0, notices+`same$`)
		u.run("chown -R user1 saved")
		u.su("user1").expect("mosixctl restart --version 1 saved", 125, `one user for the processes of several`)
	})
	scene("user-namespace", func(u login) {
		u.root().run("touch out; chown user1 out")
		bounded := "setpriv --bounding-set -sys_boot " + user1[len("setpriv "):] + "--clear-groups "
		pid := u.root().begin(bounded + "rights keep")
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, `more rights.*0x400000 in its bounding set`)
		u.root().run(bounded + "mosixctl checkpoint --stop " + pid + " saved")
		u.awaitEnd(pid)
		u.forge(func(m *checkpoint.Manifest) { m.Monotonic += int64(time.Hour) })
		u.expect("touch go; mosixctl restart saved", 125, `0x400000 in its bounding set`)
		u.root().expect(bounded+"mosixctl --socket none restart saved; cat out", 0, notices+`.*as nobody.*\nsame$`)
	})
	scene("root-saves-a-user", func(u login) {
		u = asRoot(u)
		const run = "mosixctl run --checkpoint 100ms --dir saved -- " + nobody + report
		pid := u.begin("setsid " + run)
		u.await("ls saved", `manifest`)
		u.run("kill -9 -" + pid + "; touch go")
		u.await("pgrep -s "+pid+" || echo gone", "gone")
		u.expect(run+" </dev/null; cat out", 0, `Uid:( 65534){4} Groups: CapEff: 0+ NoNewPrivs: 0$`)
	})
	scene("root-restarts-a-copy", func(u login) {
		stop(u, report)
		u = u.root()
		u.run("chown -R root saved; umask 077; echo secret >/tmp/hidden")
		u.expect("mosixctl restart --force saved; cat out", 0, fmt.Sprintf(`Uid:( %d){4} .*CapEff: 0+ `, lab.User1ID))
		u.forge(func(m *checkpoint.Manifest) {
			m.Files[0] = checkpoint.File{Kind: checkpoint.Special, Path: "/tmp/hidden"}
		})
		u.expect("mosixctl restart --force saved", 125, `Cannot open /tmp/hidden: permission denied`)
	})
	scene("format-1", func(u login) {
		u = asRoot(u)
		stop(u, `sh -c '"$@"; grep ^CapEff /proc/$$/status' - `+nobody+report)
		u.forge(asFormat1)
		u.expect("mosixctl restart saved; cat out", 0, `(?s)--my-rights.*Uid:( 65534){4} Groups: CapEff: 0+ NoNewPrivs: 1\nCapEff:\t0+$`)
		u.expect("mosixctl restart --version 1 --my-rights saved; cat out", 0, `Uid:( 65534){4} Groups: CapEff: 0+ NoNewPrivs: 1\nCapEff:\t0*[1-9a-f]`)
	})
	scene("replaced-paths", func(u login) {
		u = asRoot(u)
		u.run("mkdir -p work; chmod 777 work; mkdir -m 700 private; mkdir private/below; echo secret >other; chmod 600 other")
		stop(u, `sh -c 'cd work; "$@" & cd ..; wait' - `+nobody+`sh -c ': >../ready; until [ -e ../go ]; do sleep 0.05; done'`)
		for _, c := range [][2]string{
			{"mv out was; ln -s other out", `/out: its path has a symbolic link`},
			{"rm out; mv other out", `/out: it is not the saved file`},
			{"mv out other; mv was out; mv work was; ln -s private/below work", `/work: its path has a symbolic link`},
		} {
			u.expect(c[0]+"; mosixctl restart --force saved", 125, c[1])
		}
		u.expect("rm work; mv was work; mosixctl restart saved; cat other", 0, notices+`secret$`)
		u.forge(func(m *checkpoint.Manifest) { // as if another file had got the inode
			for i := range m.Files {
				m.Files[i].Born++
			}
		})
		u.expect("mosixctl restart --force saved", 125, `/out: it is not the saved file`)
	})
	scene("groups", func(u login) {
		stop(u, report)
		var r jobs.Restarted
		check(u.t, json.Unmarshal([]byte(u.root().run("rm go; "+user1+"--groups 6 mosixctl restart --my-rights --detach --json saved 2>said")), &r))
		u.root().expect(fmt.Sprintf("grep ^Groups /proc/%d/status; touch go", r.PID), 0, `^Groups:\t6$`)
		u.await("cat out", `CapEff: 0+ `)
	})
	for how, want := range map[string]string{"seccomp": "seccomp filter", "chroot": "sandbox", "namespace": "sandbox", "landlock": "Landlock",
		"directory": "of its own", "descriptors": "of its own"} {
		scene("thread-with-"+how, func(u login) {
			u = u.root()
			pid := u.begin("rights " + how)
			defer u.run("pkill -9 -P " + pid)
			if u.run("cat out") == "no Landlock" {
				feature.Unless(u.t, errors.New("a kernel with Landlock"))
			}
			u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, want)
		})
	}
	scene("sandbox", func(u login) {
		pid := u.root().begin("unshare --mount " + user1 + "--init-groups " + report)
		u.expect("mosixctl checkpoint --stop "+pid+" saved", 3, `sandbox`)
		u.root().expect("nsenter -t "+pid+" -m "+user1+"--init-groups mosixctl rehome "+pid+" n2", 3, `this mosixctl runs in a container or a sandbox`)
		u.run("kill " + pid)
	})
	scene("rehome-by-a-restrained-process", func(u login) { // it could have sent any job
		pid := u.begin(report)
		there := u.copyTo(u.on("n2"))
		u.run("setpriv --no-new-privs mosixctl rehome " + pid + " n2")
		there.expect("grep NoNewPrivs /proc/$(pgrep -nf '^mosix-watcher')/status; touch go", 0, `\t1$`)
		there.await("cat out", `NoNewPrivs: 1`)
	})
	scene("rehome", func(u login) {
		pid := u.begin("setpriv --no-new-privs " + report)
		there := u.copyTo(u.on("n2"))
		there.root().run(`cp /etc/group group; echo extra:x:4321:user1 >>group; mount --bind group /etc/group; id user1 | grep extra`)
		u.run("mosixctl rehome " + pid + " n2")
		there.run("touch go")
		there.await("cat out", fmt.Sprintf(`Groups:( %d)? CapEff: 0+ NoNewPrivs: 1`, lab.User1ID))
	})
}
