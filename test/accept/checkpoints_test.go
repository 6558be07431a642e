package accept

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/survive"
)

// TestSoftwareRestarts saves real software, kills it, and restarts it on another node.
func TestSoftwareRestarts(t *testing.T) {
	onlyFull(t)
	s := site(t, lab.Options{Name: "restarts", CPUs: []float64{0.5}}) // a program must outlast its checkpoint
	for _, p := range survive.Saved() {
		subtest(t, p.Name, func(t *testing.T) { must(t, s.SameAfterRestart(uninterrupted, p)) })
	}
}

// checkpoints runs a job under mosixctl run --checkpoint on the host. That reboots, loses its power, and gets
// another libc.
func (s *scene) checkpoints() error {
	const (
		in   = "cd /home/user1/job; "
		pid  = "$(pgrep -x work-chain)"
		list = "runuser -u user1 -- mosixctl checkpoints saved | awk 'END {print $1 + 0}'"
		// Like dpkg, this replaces the file and leaves the old one to the programs that map it.
		upgrade = `libc=$(readlink -f /lib/x86_64-linux-gnu/libc.so.6); sed 's/GNU C Library/NEW C Library/' $libc >$libc.new
			chmod 755 $libc.new; mv $libc.new $libc; sync`
	)
	n := s.host
	start := func(period string) func() error {
		return func() (err error) {
			if err := s.pair.Ready(); err != nil {
				return err
			}
			s.job, err = n.Login("env -C job mosixctl run --on home --checkpoint "+period+" --dir saved -- work-chain </dev/null >>job/out", io.Discard, &s.said)
			return err
		}
	}
	advances := awaits(n, in+"was=$(wc -l <out); sleep 3; echo $(($(wc -l <out) - was))", `^\d\d+$`)
	saved := func(version string) func() error { return awaits(n, in+list, version) }
	err := inTurn(
		do(n, "rm -rf /home/user1/job; install -d -o user1 /home/user1/job"),
		start("1h"), advances, awaits(n, "systemd-inhibit --list", `A job is saved`), n.PowerOff, n.PowerOn, saved(`^1$`),
		start("5s"), advances, prints(n, in+"ls saved | grep -c ^tail- || :", `^0$`), saved(`^([3-9]|\d\d+)$`), n.PowerCut, n.PowerOn,
		do(n, upgrade), start("1h"), advances, prints(n, "cat /proc/"+pid+"/maps", `memfd:.*libc`), do(n, "kill "+pid),
	)
	if err != nil {
		return err
	}
	if status, err := s.job.Wait(); err != nil || status != 0 {
		return errors.Join(fmt.Errorf("the job ended with status %d", status), err)
	}
	if n := strings.Count(s.said.String(), "pid "); n != 1 {
		return fmt.Errorf("the job has begun %d times", n)
	}
	out, err := n.Run(in + "work-chain $(wc -l <out) 2>/dev/null | cmp - out; cat out")
	fmt.Fprintln(&s.out, out)
	return err
}

// boot runs a queue by the manual's unit, where user namespaces are forbidden. After a power cut it must continue
// by itself, and spread to the host.
func (s *scene) boot() error {
	const (
		in = "cd /home/user1/sweep; " // the directory that the manual's unit names
		// SIGUSR1 makes a job compute, and SIGTERM ends it with status 0.
		prepare = `echo user.max_user_namespaces=0 >/etc/sysctl.d/forbid.conf; cp /proc/sys/user/max_user_namespaces /root; sysctl -qp /etc/sysctl.d/forbid.conf
			mkdir -p /home/user1/sweep; ` + in + `printf 'exec work-chain >%s\n' a b >jobs.txt
			install -D /root/jobs.service ../.config/systemd/user/jobs.service; chown -R user1 ..
			systemctl unmask user@.service; loginctl enable-linger user1; systemctl start user@$(id -u user1)`
		// Whether lines from after the checkpoint survive the power cut depends on the kernel's writeback.
		warnings = "grep -hs ^mosixctl errors log.output/*.err | grep -Ev ': (Cut [0-9]+ bytes|Written after the checkpoint)' || :"
		units    = "runuser -u user1 -- env XDG_RUNTIME_DIR=/run/user/$(id -u user1) systemctl --user "
		policy   = `sed -i 's/^policy.*/max_freeze = "10s"/' /etc/mosix/mosixd.toml; sync` // the default policy, at the speed of an emulator
		undo     = "rm /etc/sysctl.d/forbid.conf; cp /root/max_user_namespaces /proc/sys/user; " + units + "disable jobs; loginctl disable-linger user1"
	)
	manual, err := os.ReadFile("../../docs/checkpoints.md")
	if err != nil {
		return err
	}
	unit := regexp.MustCompile(`(?s)\[Service].*?WantedBy=\S+`).FindString(string(manual))
	n, savedTwice := s.home, in+"ls saved/*/*.manifest | grep -vc /1.manifest"
	err = inTurn(
		func() error { return s.host.Configure("") }, // a job has more threads than systemConfig allows
		do(n, "cat >/root/jobs.service <<'END'\n"+strings.Replace(unit, "--checkpoint 10m", "-j 2 --checkpoint 10s", 1)+"\nEND\n"+prepare),
		do(n, units+"enable --now jobs"), awaits(n, savedTwice, `^2$`),
		do(n, in+"sed -i s/10s/1h/ ../.config/systemd/user/jobs.service; "+policy), n.PowerCut, n.PowerOn,
		awaits(n, in+warnings+"; was=$(cat a b | wc -l); sleep 3; echo $(pgrep -cx work-chain) $(($(cat a b | wc -l) - was))", `^2 \d\d+$`),
		// Each job has its own clocks. Whether its PIDs are free depends on the boot.
		prints(n, "unshare -U true || for p in 1 $(pgrep -x work-chain); do readlink /proc/$p/ns/time; done | sort -u | wc -l", `^3$`),
		do(n, "pkill -USR1 -x work-chain"), awaits(n, "sleep 5; mosixctl status; mosixctl why-not $(pgrep -nx work-chain) || :; mosixctl moves", `balancer +moved`), awaits(s.host, guests, `\d`),
		do(n, "pkill -x work-chain"), awaits(n, units+"is-active jobs || :", `^inactive$`),
		prints(n, in+"grep -c ^pid errors; awk 'NR > 1 {print $7}' log", `^2\n0\n0$`),
		do(n, undo), func() error { return errors.Join(n.Configure(systemConfig), s.host.Configure(systemConfig)) },
	)
	out, unequal := n.Run(in + "tail errors log.output/*.err >&2 || :; for f in a b; do work-chain $(wc -l <$f) | cmp - $f; cat $f; done")
	fmt.Fprintln(&s.out, out)
	return errors.Join(err, unequal)
}
