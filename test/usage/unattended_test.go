package usage

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// boot starts Debian with systemd as a container in the network of a node. $1 is the public key for
// root, and $2 a control group. The container gets no seccomp filter, as on a real machine.
const boot = `mkdir /tmp/debian; cd /tmp/debian; tar -xf ` + downloads + `debian.tar
hostname >etc/hostname; mkdir -p root/.ssh; echo "$1" >root/.ssh/authorized_keys
for h in /sys/fs/cgroup{,/systemd,/unified}; do
	if [ -e $h/cgroup.procs ]; then mkdir -p $h/$2; echo $$ >$h/$2/cgroup.procs; fi
done
SYSTEMD_SECCOMP=0 exec systemd-nspawn --boot --quiet --register=no --keep-unit --console=read-only --capability=all --directory . --machine $(hostname)`

// chain prints lines that depend on all lines before, until it has printed $1 lines or ~/stop exists.
const chain = `$| = 1; my ($most, $x) = (shift, 1);
for my $i (1 .. $most || 1e9) {
	$x = ($x * 48271 + $i) % 2147483647 for 1 .. 100;
	print "$i $x\n";
	next if $most;
	last if -e "stop";
	select undef, undef, undef, 0.1;
}`

// TestUnattended runs the script of docs/install.md against three Debian machines with systemd and
// sshd. It installs the last release, and upgrades it while each machine has a guest.
func TestUnattended(t *testing.T) {
	soak.Only(t, "packages")
	cluster.Need(t)
	need(t, "git", "make", "mmdebstrap", "systemd-nspawn", "ssh")
	dir := buildDownloads(t)
	addReleasedPackages(t, dir)
	build := exec.Command("bash", "-ec", `test/vm/mkdebian bin/debian.tar; cp bin/debian.tar "$0"`, dir)
	build.Dir = source(t, ".")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	const group = "mosix-unattended"
	t.Cleanup(func() { // after the lab has ended
		out, err := exec.Command("bash", "-ec", `for d in /sys/fs/cgroup{,/systemd,/unified}/$0; do [ ! -d $d ] || find $d -depth -type d -delete; done`, group).CombinedOutput()
		if err != nil {
			t.Errorf("%v\n%s", err, out)
		}
	})
	c := cluster.Start(t, lab.Options{Name: "unattended", Nodes: 4, NoAgents: true, Bind: []string{dir}})
	admin, hosts := userOn(t, c, "n4"), []string{"n1", "n2", "n3"}
	key := admin.run(`mkdir -m 700 .ssh; echo 'StrictHostKeyChecking accept-new' >.ssh/config; ssh-keygen -qN '' -t ed25519 -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub`)
	for _, n := range c.Nodes()[:3] {
		admin.run(fmt.Sprintf(`printf 'Host %s\nHostName %s\n' >>.ssh/config`, n.Name, n.Address))
		admin.root().on(n.Name).write("/tmp/boot", boot)
		admin.root().on(n.Name).run(fmt.Sprintf("setsid bash -e /tmp/boot '%s' %s/%s >/tmp/console 2>&1 &", key, group, n.Name))
	}
	on := func(host, line string) string {
		return "ssh -o BatchMode=yes -o LogLevel=error root@" + host + " '" + line + "'"
	}
	for _, h := range hosts {
		admin.await(on(h, "systemctl is-system-running --wait"), `^(running|degraded)$`)
	}

	script := regexp.MustCompile("(?s)```sh\n(#!.*?)```").FindStringSubmatch(readSource(t, "docs/install.md"))
	if script == nil {
		t.Fatal("docs/install.md has no script")
	}
	admin.write("deploy", script[1])
	admin.write("chain.pl", chain)
	admin.write("site.toml", "port = 7950\nowner = 'none'\ntags = ['edited']\npolicy = 'none'\n") // the balancer would bring these idle jobs home
	deploy := func(version string) string {
		return "./deploy " + downloads + "mosix_" + version + "_amd64.deb site.toml n1 n2 n3 </dev/null"
	}
	agents := func() string {
		return admin.run("for h in n1 n2 n3; do " + on("$h", "systemctl is-active mosixd && systemctl show -P InvocationID mosixd") + "; done")
	}
	repeat := func(version string) {
		t.Helper()
		before := agents()
		if admin.run(deploy(version)); agents() != before {
			t.Errorf("the script has restarted an agent that needed no restart")
		}
	}
	admin.run("chmod +x deploy; " + deploy("0"))
	admin.await(on("n1", "mosixctl status"), `(?s)n1 +alive .*n2 +alive .*n3 +alive `)
	repeat("0")

	// Each job is sent away again and again, so that every agent has a guest when it is replaced.
	away := func() {
		t.Helper()
		for _, h := range hosts {
			admin.await(on(h, "mosixctl ps"), ` away .* user1 .*chain`)
		}
	}
	for i, h := range hosts {
		admin.run(on(h, `cat >/home/user1/chain.pl; run="systemd-run -q --uid user1 --working-directory /home/user1"
			$run -u job -r sh -c "exec perl chain.pl >out"
			$run -u mover sh -c "while sleep 1; do mosixctl migrate $(systemctl show -P MainPID job) `+hosts[(i+1)%3]+`; done"`) + " <chain.pl")
	}
	away()
	admin.run(deploy("1"))
	away()
	repeat("1")
	for _, h := range hosts {
		admin.expect(on(h, `dpkg-query -W mosix; readlink /proc/$(systemctl show -P MainPID mosixd)/exe; cmp /etc/profile.d/mosix.sh /usr/share/mosix/etc/mosix.sh; ls /etc/mosix; grep tags /etc/mosix/mosixd.toml`),
			0, `^mosix\s+1:1\n/usr/bin/mosixd\nconf.d\nmosixd.toml\ntags = .*edited`)
	}

	admin.run("sed -i /policy/d site.toml") // a reload is enough, and doctor complains without it
	repeat("1")
	t.Log(admin.await(on("n2", "mosixctl doctor -A && echo healthy"), `(?s)(\nn\d +alive +\S+ +ok[^\n]*){3}.*healthy$`))
	admin.expect("echo 'owner_idle = 5' >bad.toml; "+strings.Replace(deploy("1"), "site.toml", "bad.toml", 1), 1, `(?s)line 1: owner_idle.*FAILED: n3$`)
	before := agents()
	const dropIn = " >/etc/mosix/conf.d/a.toml; systemctl reload mosixd"
	admin.expect(on("n2", "echo owner_idle = 5"+dropIn), 1, `mosixd.service failed`)
	admin.expect(on("n2", "systemctl status mosixd"), 0, `Status: .*reload failed: .*a.toml: line 1: owner_idle`)
	admin.expect(on("n2", "(echo keep_awake = true; echo mdns = false)"+dropIn+"; systemctl status mosixd"), 0, `Status: .*need a restart: mdns"`)
	if agents() != before {
		t.Errorf("a reload has restarted an agent")
	}

	for _, h := range hosts {
		t.Log(admin.run(on(h, `mosixctl explain $(systemctl show -P MainPID job) | head -3; systemctl stop mover; touch /home/user1/stop`)))
		admin.await(on(h, "systemctl show -P SubState job"), `^exited$`)
		t.Log(admin.expect(on(h, `cd /home/user1; perl chain.pl $(wc -l <out) | cmp - out && wc -l out`), 0, `^\d\d+ out$`))
	}
}
