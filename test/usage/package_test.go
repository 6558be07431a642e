package usage

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/soak"
)

// ownRoot gives a node a root file system of its own: an overlay that keeps all changes in memory.
const ownRoot = `mkdir /tmp/own; mount -t tmpfs own /tmp/own; cd /tmp/own; mkdir upper work root
mount -t overlay own -o lowerdir=/,upperdir=upper,workdir=work root
rm -rf root/etc/mosix root/var/lib/mosix root/usr/local/bin/mosix{d,ctl} root/etc/dpkg/dpkg.cfg.d
cp /etc/passwd /etc/group /etc/hostname root/etc
for dir in proc sys dev run home; do mount --rbind /$dir root/$dir; done
mkdir root/machine; cd root; pivot_root . machine`

const downloads = lab.Root + "/bin/downloads/"

// buildDownloads returns a directory with packages of the versions 1 and 2, and a built checkout.
func buildDownloads(t *testing.T) string {
	bin, err := cluster.Programs()
	check(t, err)
	dir := filepath.Join(t.TempDir(), "downloads")
	check(t, os.Mkdir(dir, 0o755))
	cmd := exec.Command("bash", "-ec", `for v in 1 2; do make -o build package BIN="$0" PACKAGES_DIR="$1" VERSION=$v; done
		mkdir -p "$1"/checkout/bin; cp -r Makefile README.md CHANGELOG.md LICENSE packaging bindings dashboards docs "$1"/checkout; cp "$0"/mosix{d,ctl} "$1"/checkout/bin`, bin, dir)
	cmd.Dir = source(t, ".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}

// TestPackages installs mosix in three ways, makes a cluster as README says, upgrades it and removes it.
func TestPackages(t *testing.T) {
	soak.Only(t, "packages")
	cluster.Need(t)
	need(t, "dpkg", "rpm", "make", "/usr/bin/python3")
	c := cluster.Start(t, lab.Options{Name: "packages", Nodes: 3, NoAgents: true, Bind: []string{buildDownloads(t)}})
	u := userOn(t, c, "n1")
	u.as.Env = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"} // without the lab's programs
	deb, rpm, made := u.root(), u.root().on("n2"), u.root().on("n3")
	for _, r := range []login{deb, rpm, made} {
		r.run(ownRoot)
		r.expect("findmnt -no SOURCE --target /usr", 0, `^own$`)
	}
	upgradeConffiles(deb)
	deb.expect("dpkg -i "+downloads+"mosix_1_amd64.deb", 0, `sudo mosixctl cluster init`)
	deb.expect("grep ^port /etc/mosix/mosixd.toml; grep -c mosixctl /etc/profile.d/mosix.sh", 0, `^port = 7950\n[1-9]`)
	rpm.run("rpm -U --nodeps " + downloads + "mosix-1-1.x86_64.rpm") // Debian's rpm does not know that /bin/sh is installed
	made.run("cp -a " + downloads + "checkout .; make -C checkout install; rm -r checkout")
	for _, n := range c.Nodes() { // the nodes share the control groups and the keyboard of this machine
		groups, err := json.Marshal(append([]string{}, n.Guests...))
		check(t, err)
		deb.on(n.Name).run(`printf '%s\n' 'owner = "none"' 'cgroup = ` + string(groups) + `' >>/etc/mosix/mosixd.toml`)
	}
	// The upgrade must replace a profile that an earlier version has installed.
	deb.run("echo '# version 1' >>/etc/profile.d/mosix.sh; md5sum /etc/profile.d/mosix.sh >/etc/mosix/.profile.md5")
	token := regexp.MustCompile(`mosix-\S+`).FindString(deb.run("mosixctl cluster init"))
	rpm.run("echo " + token + " | mosixctl cluster join")
	asked := made.terminal("sh")
	asked.press("mosixctl cluster join\r", `Paste the token`)
	asked.press(token+"\r", `is a node of the cluster`)
	const three = `(?s)n1 +alive .*n2 +alive .*n3 +alive `
	u.await("mosixctl status", three)
	u.expect("zcat /usr/share/man/man5/mosixd.toml.5.gz /usr/share/man/man8/mosixd.8.gz", 0, `(?s)owner_idle.*SIGTERM`)
	u.expect("grep ExecStart /usr/lib/systemd/system/mosixd.service; ls /usr/include/mosix.h /usr/share/bash-completion/completions/mosixctl", 0, `=/usr/bin/mosixd`)
	deb.expect(`/usr/bin/python3 -c 'import mosix; print(mosix.where().node)'`, 0, `^n1$`)

	runManual(u)

	for _, step := range []struct {
		host, home login
		command    string
		agents     string // that run afterwards
	}{
		{deb, rpm, "dpkg -i " + downloads + "mosix_2_amd64.deb", "/usr/bin/mosixd"},
		{rpm, deb, "rpm -U --nodeps " + downloads + "mosix-2-1.x86_64.rpm", "/usr/bin/mosixd"},
		{rpm, made, "rpm -e mosix", ""},
		{deb, made, "dpkg -r mosix", ""},
	} {
		home := step.home.su(lab.DefaultUser)
		pid := home.sleeper("guest")
		home.await("mosixctl migrate "+pid+" "+string(step.host.node), `moved from`)
		step.host.run(step.command)
		home.await("mosixctl explain "+pid, `\(home\), 2 moves`)
		// The file of an old agent would end in " (deleted)".
		step.host.await("for p in $(pgrep -x mosixd); do readlink /proc/$p/exe; done", `^`+step.agents+`$`)
		step.host.run("grep ^owner /etc/mosix/mosixd.toml*; ls /var/lib/mosix/node.key")
	}
	deb.expect("cat /etc/profile.d/mosix.sh", 0, `^`+regexp.QuoteMeta(strings.TrimSpace(readSource(t, "packaging/profile.sh")))+`$`)
	const leftOver = "cd /machine/tmp/own/upper; find etc usr var/lib -path '*mosix*' ! -type c ! -type d -o -name mosix -type d -prune | sort | xargs; pgrep -x mosixd || true"
	deb.expect("dpkg --purge mosix >/dev/null; "+leftOver, 0, `^$`)
	made.expect("/usr/local/share/mosix/uninstall 2>/dev/null; "+leftOver, 0, `^etc/mosix var/lib/mosix$`)
}

// upgradeConffiles upgrades a package that has conffiles, as earlier releases had. Both are edited or
// deleted. dpkg has no standard input here, so it fails if it asks a question.
func upgradeConffiles(root login) {
	const files = "/etc/mosix/mosixd.toml /etc/profile.d/mosix.sh"
	root.run(`mkdir -p old/DEBIAN old/etc/{mosix,profile.d}; for f in ` + files + `; do echo '# old' >old$f; echo $f; done >old/DEBIAN/conffiles
		printf '%s\n' 'Package: mosix' 'Version: 0' 'Architecture: amd64' 'Maintainer: none' 'Description: old' >old/DEBIAN/control
		dpkg-deb --build old old.deb`)
	for change, want := range map[string]string{"sed -i s/old/edited/": `^# edited\n# edited$`, "rm": `^$`} {
		root.run("dpkg -i old.deb; " + change + " " + files + "; dpkg -i " + downloads + "mosix_1_amd64.deb")
		root.expect("cat "+files+" 2>/dev/null || true; dpkg --purge mosix >/dev/null; ! ls -d /etc/mosix /etc/profile.d/mosix* 2>/dev/null | grep .", 0, want)
	}
}

var (
	// A command of the manual is an indented line, or stands in a table.
	printedCommand = regexp.MustCompile("(?m)^    ((?:sudo |find .*\\| )?(?:bin/)?mosixctl .*?)(?: +#.*)?$|(?:\\| |, )`((?:sudo )?mosixctl [^`]*)`")
	// These take minutes, need other hardware or a person at the machine, stop the agent, or change the
	// members. Other tests run such commands.
	onlyParsed = regexp.MustCompile(`mosixctl (agent stop|block --for|unblock$|demo|bench|sim|lab|cluster (init$|join|leave|remove|token revoke|admit --authority /(mnt|var))|run --select)`)
	endless    = regexp.MustCompile(` (top|--watch|-f)$`)
)

// runManual types the commands of README and the manual.
func runManual(u login) {
	var text string
	for _, page := range []string{"README.md", "docs/install.md", "docs/cluster.md", "docs/configuration.md", "docs/usage.md", "docs/queue.md", "docs/performance.md", "docs/architecture.md"} {
		text += readSource(u.t, page)
	}
	pid := u.sleeper("simulate")
	u.run("rm simulate; cp /bin/echo simulate; echo ./simulate >jobs.txt")
	values := strings.NewReplacer("4711", pid, "PID", pid, "NODE", "n2", "COMMAND", "./simulate", "bin/", "")
	seen := map[string]bool{}
	for _, m := range printedCommand.FindAllStringSubmatch(text, -1) {
		line, sudo := strings.CutPrefix(values.Replace(m[1]+m[2]), "sudo ")
		who := u
		if sudo {
			who = u.root()
		}
		switch {
		case seen[m[1]+m[2]]:
		case onlyParsed.MatchString(line):
			command, _, _ := strings.Cut(line, " -- ")
			who.run(command + " --help")
		case endless.MatchString(line):
			term := who.terminal(line)
			term.press("", `NODE|PID|decision`)
			term.quit("\x03")
		case strings.Contains(line, " q1"):
			runOnQueue(who, line)
		case strings.Contains(line, "doctor"): // gossip may still carry the last block
			who.await(line+" && echo healthy", `healthy$`)
		default:
			if strings.Contains(line, "migrate") {
				u.try("mosixctl migrate " + pid + map[bool]string{true: " n2", false: " home"}[strings.HasSuffix(line, "home")])
			}
			if who.run(line); sudo {
				who.run("mosixctl unblock; mosixctl nostay; mosixctl owner auto")
			}
		}
		seen[m[1]+m[2]] = true
	}
	if u.run("kill " + pid); len(seen) < 50 {
		u.t.Errorf("found only %d commands in the manual", len(seen))
	}
}

// runOnQueue types a command for the manual's queue q1. Each gets a detached queue of its own, in the state that it needs.
func runOnQueue(u login, line string) {
	name := u.run("mosixctl run --queue --detach -j 1 sleep ::: 1 1 1 2>/dev/null")
	if strings.Contains(line, "resume") || strings.Contains(line, "remove") {
		u.run("mosixctl jobs cancel " + name)
	}
	u.run(strings.Replace(line, "q1", name, 1))
}
