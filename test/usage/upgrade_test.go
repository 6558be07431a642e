package usage

import (
	"encoding/json"
	"flag"
	"os/exec"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

var upgradeFrom = flag.String("upgrade-from", "6b0b4672", "commit whose package TestUpgrade and TestUnattended install first")

// addReleasedPackages builds the packages of the commit upgradeFrom into dir, with the version 0.
func addReleasedPackages(t *testing.T, dir string) {
	const script = `git clone -q --shared . "$1"; cd "$1"; git checkout -q "$2"; make package PACKAGES_DIR="$0" VERSION=0`
	build := exec.Command("bash", "-ec", script, dir, t.TempDir(), *upgradeFrom)
	build.Dir = source(t, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

const (
	installReleased = "dpkg -i " + downloads + "mosix_0_amd64.deb"
	installCurrent  = "dpkg -i " + downloads + "mosix_1_amd64.deb"
)

// TestUpgrade upgrades a cluster of the last release node by node, while a job is away. n1 has the
// authority, and is the job's home. n4 and n5 join and are removed in between.
func TestUpgrade(t *testing.T) {
	soak.Only(t, "release")
	cluster.Need(t)
	need(t, "git", "make", "dpkg", "perl")
	dir := buildDownloads(t)
	addReleasedPackages(t, dir)
	c := cluster.Start(t, lab.Options{Name: "upgrade", Nodes: 5, NoAgents: true, Bind: []string{dir}})
	u := userOn(t, c, "n1")
	u.as.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"} // without the lab's programs
	n1, n2, n3, n4, n5 := u.root(), u.root().on("n2"), u.root().on("n3"), u.root().on("n4"), u.root().on("n5")
	for _, n := range c.Nodes() {
		groups, err := json.Marshal(append([]string{}, n.Guests...))
		check(t, err)
		n1.on(n.Name).run(ownRoot)
		n1.on(n.Name).run(installReleased + `; printf '%s\n' 'owner = "none"' 'policy = "none"' 'cgroup = ` + string(groups) + `' >>/etc/mosix/mosixd.toml`)
	}
	n1.run("mosixctl cluster init")
	n1.admit(n2)
	n1.admit(n3)

	u.write("chain.pl", chain)
	job := u.run("mosixctl run --protect off -- perl chain.pl >out 2>&1 </dev/null & echo $!") // home must not continue from a copy
	checkStored := storeState(u)
	u.await("mosixctl migrate "+job+" n2", `moved from`)

	t.Log("The upgrade of home stops while its process stays away.")
	n1.run("kill -9 $(pgrep -x mosixd)")
	n1.await(downloads+"checkout/bin/mosixd", `another version of mosixd .*: PID `+job+` \(away\)`)
	n1.run("mosixctl agent start")
	check(t, c.Link("n1", "n2", true))
	n1.expect(installCurrent, 1, `mosix was not upgraded, .*: PID `+job+`\n`)
	check(t, c.Link("n1", "n2", false))
	n1.expect("dpkg-query -W mosix; mosixctl ps", 0, `(?s)^mosix\s+1:0\n.*`+job+` .* n2 `)
	u.await("mosixctl status", `n2 +alive`)
	u.awaitLines("out")

	t.Log("The host is upgraded.")
	n2.run(installCurrent)
	u.await("mosixctl explain "+job, `\(home\), 2 moves`)
	u.on("n2").expectOtherVersion("n1", u.on("n2").sleeper("other"))
	u.await("mosixctl status", `n2 +alive +- +- `) // the released node knows no load of n2
	u.expect("mosixctl migrate "+job+" n2", 1, `install the same release on both nodes`)
	n4.run(installCurrent)
	n1.renewAndRemove(n4, n2)

	t.Log("Home is upgraded.")
	u.await("mosixctl migrate "+job+" n3", `moved from`)
	u.awaitLines("out")
	n1.run(installCurrent)
	u.expectOtherVersion("n3", job)
	n1.renewAndRemove(n5, n3)

	t.Log("The last node is upgraded from a checkout.")
	n3.run("cp -a " + downloads + "checkout .; make -C checkout install PREFIX=/usr")
	u.await("mosixctl status", `(?s)n1 +alive +\d.*n2 +alive +\d.*n3 +alive +\d`)
	for _, host := range []string{"n2", "n3"} {
		u.await("mosixctl migrate "+job+" "+host, `moved from`)
		u.awaitLines("out")
	}
	u.run("touch stop; while kill -0 " + job + " 2>/dev/null; do sleep 0.1; done")
	t.Log(u.expect("perl chain.pl $(wc -l <out) | cmp - out && wc -l out", 0, `^\d\d+ out$`))
	checkStored()
}

// admit lets the node of guest join the cluster of l.
func (l login) admit(guest login) {
	l.t.Helper()
	token := l.run("mosixctl cluster token --valid 10m --machines 1 | sed -n 's/.*cluster join //p'")
	guest.write("/tmp/token", token)
	guest.run("mosixctl cluster join - </tmp/token")
	l.await("mosixctl status", string(guest.node)+` +alive +\d`)
}

// renewAndRemove checks that l, which has the authority, manages nodes of another version. It promotes deputy, which
// admits guest. The certificate of guest then has a warrant, and so is due for renewal at once.
func (l login) renewAndRemove(guest, deputy login) {
	l.t.Helper()
	l.run("mosixctl cluster promote " + string(deputy.node))
	deputy.admit(guest)
	guest.await("cat /var/lib/mosix/mosixd.log", `uses a renewed certificate`)
	l.await("mosixctl cluster nodes", string(guest.node)+` .* now `)
	l.run("mosixctl cluster remove " + string(guest.node))
	guest.await("mosixctl status", `was removed`)
}

// awaitLines waits until a file has grown by ten lines.
func (l login) awaitLines(file string) {
	l.t.Helper()
	l.run(`n=$(wc -l <` + file + `); until (($(wc -l <` + file + `) > n + 10)); do sleep 0.1; done`)
}

// storeState lets u store a checkpoint, a queue and a lock. The result checks that they open.
func storeState(u login) (checkStored func()) {
	u.run("mkdir saved queue")
	saved := u.run("cd saved; perl ../chain.pl >out 2>&1 </dev/null & until [ -s out ]; do sleep 0.1; done; echo $!")
	u.run("mosixctl checkpoint --stop " + saved + " saved/checkpoint")
	queue := u.run(`cd queue; mosixctl run -j 2 --detach 'until [ {} = a -o -e go ]; do sleep 0.1; done; echo {} >>ran' ::: a b 2>/dev/null`)
	u.await("mosixctl jobs", ` 1/2 `)
	u.run("mosixctl jobs cancel " + queue)
	locked := u.sleeper("locked")
	u.run("mosixctl lock " + locked)
	return func() {
		u.expect("cd saved; touch stop; mosixctl restart checkpoint; perl ../chain.pl $(wc -l <out) | cmp - out", 0, ``)
		u.run("touch queue/go; mosixctl jobs resume " + queue)
		u.await("cat queue/ran", `^a\nb$`)
		u.expect("mosixctl ps -a --state locked", 0, locked+` .*locked`)
	}
}
