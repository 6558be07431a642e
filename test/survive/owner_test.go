package survive

import (
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// awaitOOMScore waits until the only guest of n2 has this oom_score_adj.
func awaitOOMScore(t *testing.T, s *Site, want string) {
	t.Helper()
	guests, err := s.Guests("n2")
	must(t, err)
	must(t, wait.Err("a guest with oom_score_adj "+want, func() bool {
		got, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", guests[0]))
		return err == nil && strings.TrimSpace(string(got)) == want
	}))
}

// TestOwnerOutlivesGuest: the OOM killer takes the guest, which continues at home. The process sees
// only its own oom_score_adj.
func TestOwnerOutlivesGuest(t *testing.T) {
	need(t, "perl", "choom")
	s, err := Up(lab.Options{Name: "oom", Memory: 256 << 20})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	guest, out := startAway(t, s, "choom", "-n", "123", "--", "perl", "-e", `$| = 1;
		sub score { open my $f, "/proc/self/oom_score_adj"; print <$f> } $SIG{USR1} = \&score; $SIG{USR2} = sub { score; exit };
		$x = "a"; $x x= 120e6; print "\n"; select undef, undef, undef, 0.05 while 1`)
	must(t, guest.Signal(syscall.SIGUSR1))
	away, err := out.ReadString('\n')
	must(t, err)
	awaitOOMScore(t, s, "1000")
	_, err = s.Shell("n2", cluster.User1, `choom -n 200 -- perl -e '$x = "b"; $x x= 170e6'`)
	must(t, err)
	must(t, guest.Signal(syscall.SIGUSR2))
	later, err := io.ReadAll(out)
	must(t, err)
	must(t, guest.Wait())
	if away != "123\n" || string(later) != away {
		t.Errorf("the process sees oom_score_adj %q, and later %q; want 123", away, later)
	}
}

// TestSleepingGuestMakesRoom: it goes home before the OOM killer would take it.
func TestSleepingGuestMakesRoom(t *testing.T) {
	for protect, policy := range map[string]string{"on": "default", "off": "none"} {
		t.Run(protect, func(t *testing.T) {
			need(t, "perl")
			s, err := Up(lab.Options{Name: "evict", Memory: 256 << 20, Protect: protect, Policy: policy})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			guest, _ := startPerl(t, s, `$x = "a"; $x x= 60e6; print "\n"; sleep 1000`)
			_, err = s.Shell("n2", cluster.Root, "head -c 140M /dev/zero >/tmp/ballast")
			must(t, err)
			must(t, wait.Err("the return of the process", func() bool { return s.where(guest.PID()) == "n1" }))
		})
	}
}

// TestTakeoverEvictsGuest: a guest has the memory that a process of its host needs to continue.
func TestTakeoverEvictsGuest(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "wanted", Memory: 256 << 20, Policy: "mosix"}) // which moves no sleeping process
	must(t, err)
	defer func() { must(t, s.Down()) }()
	feature.Unless(t, hasRoom(s.CopyDir("n1")))
	job, out := startPerl(t, s, `$SIG{USR2} = sub { print $x =~ tr/a//; exit };
		$x = "a"; $x x= 120e6; print "\n"; select undef, undef, undef, 0.002 while 1`)
	shadow, err := s.HostPID("n1", job.PID())
	must(t, err)
	defer hog(t, s, "105e6")()
	must(t, wait.Err("the shadow to free a part", func() bool { return cluster.Measure(shadow).Bytes < 70e6 }))
	endHog := hog(t, s, "55e6") // that part may have ended the shortage
	must(t, wait.Err("the shadow to free the rest", func() bool { return cluster.Measure(shadow).Bytes < 10e6 }))
	endHog()
	other := s.Command("n2", cluster.User1, "perl", "-e", `$| = 1; $x = "c"; $x x= 50e6; print "\n"; sleep 1000`)
	ready, err := other.StdoutPipe()
	must(t, err)
	must(t, other.Start())
	_, err = ready.Read(make([]byte, 1))
	must(t, err)
	free := func() uint64 {
		var st api.Status
		must(t, s.Get("n1", "/v1/status", &st))
		return st.Nodes[api.FindNode(st.Nodes, "n1")].MemFreeBytes
	}
	must(t, wait.Err("n1 to measure the free memory", func() bool { return free() > 130e6 }))
	_, err = s.Migrate("n2", cluster.User1, other.PID(), "n1")
	must(t, err)
	must(t, wait.Err("n1 to measure the guest", func() bool { return free() < 115e6 }))
	must(t, s.KillGuests("n2"))
	must(t, wait.Err("the takeover", func() bool { return s.where(job.PID()) == "n1" }))
	wantLetters(t, job, out, "120000000")
	must(t, wait.Err("the guest to be at its home", func() bool {
		p, err := s.Cluster.Process("n2", other.PID())
		must(t, err)
		return p.Where == "n2"
	}))
}
