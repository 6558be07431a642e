package accept

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/survive"
)

// TestSoftwareRestarts saves real software, kills it, and restarts it on another node.
func TestSoftwareRestarts(t *testing.T) {
	onlyFull(t)
	s := site(t, lab.Options{Name: "restarts"})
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
