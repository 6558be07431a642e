package survive

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// shortOfMemory starts a guest of 60 MB, and a process that fills the memory of its home. SIGUSR1 makes the
// guest change its memory and force a copy. SIGUSR2 makes it count its letters.
func shortOfMemory(t *testing.T, s *Site) (guest *lab.Cmd, out *bufio.Reader, endHog func()) {
	guest, out = startPerl(t, s, `$SIG{USR1} = sub { substr($x, 0, 1e6) =~ tr/a/b/; kill 0, 1; print "changed\n" };
		$SIG{USR2} = sub { print $x =~ tr/a//, " ", $x =~ tr/b//; exit }; $x = "a"; $x x= 60e6; print "\n"; select undef, undef, undef, 0.002 while 1`)
	must(t, wait.Err("a copy", func() bool { p, err := s.Cluster.Process("n1", guest.PID()); return err == nil && p.Protected() }))
	return guest, out, hog(t, s, "150e6")
}

// hog takes so many bytes of home's memory until end is called.
func hog(t *testing.T, s *Site, bytes string) (end func()) {
	hog := s.Command("n1", cluster.User1, "perl", "-e", `$x = "b"; $x x= `+bytes+`; sleep 1000`)
	must(t, hog.Start())
	return func() {
		must(t, hog.Signal(syscall.SIGKILL))
		_ = hog.Wait() // it was killed
	}
}

// awaitFree waits until n1 has measured between least and most bytes of free memory.
func awaitFree(t *testing.T, s *Site, least, most uint64) {
	t.Helper()
	must(t, wait.Err("n1 to measure its memory", func() bool {
		var st api.Status
		must(t, s.Get("n1", "/v1/status", &st))
		free := st.Nodes[api.FindNode(st.Nodes, "n1")].MemFreeBytes
		return least <= free && free <= most
	}))
}

func wantLetters(t *testing.T, guest *lab.Cmd, out io.Reader, want string) {
	t.Helper()
	must(t, guest.Signal(syscall.SIGUSR2))
	if got, _ := io.ReadAll(out); guest.Wait() != nil || string(got) != want {
		t.Errorf("the process counts %q letters, want %s", got, want)
	}
}

func hasRoom(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if kern.DiskRoom(f) < 2<<30 {
		return fmt.Errorf("%s is not on a disk with 2 GiB free", dir)
	}
	return nil
}

// TestHomeShortOfMemory: the copy moves to the disk, where it takes changes and outlives an agent. It
// serves a homecoming, and a takeover, which waits for memory.
func TestHomeShortOfMemory(t *testing.T) {
	for _, end := range []string{"homecoming", "takeover"} {
		t.Run(end, func(t *testing.T) {
			need(t, "perl")
			s, err := Up(lab.Options{Name: "short", Memory: 256 << 20})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			dir := s.CopyDir("n1")
			feature.Unless(t, hasRoom(dir))
			guest, out, endHog := shortOfMemory(t, s)
			shadow, err := s.HostPID("n1", guest.PID())
			must(t, err)
			must(t, wait.Err("the shadow to free its memory", func() bool { return cluster.Measure(shadow).Bytes < 10<<20 }))
			must(t, guest.Signal(syscall.SIGUSR1))
			_, err = out.ReadString('\n')
			must(t, err)
			_, err = s.AgentKill("n1")
			must(t, errors.Join(err, s.StartAgent("n1")))
			if end == "takeover" {
				defer hog(t, s, "60e6")()
				must(t, s.PowerOff("n2"))
				must(t, wait.Err("the warning", func() bool { log, _ := s.AgentLog("n1"); return strings.Contains(log, "and waits until n1 has") }))
			}
			if endHog(); end == "homecoming" {
				_, err = s.Migrate("n1", cluster.User1, guest.PID(), "home")
				must(t, err)
			}
			must(t, wait.Err("the return of the process", func() bool { return s.where(guest.PID()) == "n1" }))
			wantLetters(t, guest, out, "59000000 1000000")
			must(t, wait.Err("an empty disk", func() bool { left, err := os.ReadDir(dir); return err == nil && len(left) == 0 }))
		})
	}
}

// TestTakeoverReservesGrowth: the copy is small, but the process would grow as its guest did, and be killed.
func TestTakeoverReservesGrowth(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "regrows", Memory: 256 << 20})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	job, out := startPerl(t, s, `$SIG{USR1} = sub { $x = "a"; $x x= 150e6 }; $SIG{USR2} = sub { print $x =~ tr/a//; exit };
		print "\n"; select undef, undef, undef, 0.002 while 1`)
	endHog := hog(t, s, "130e6")
	awaitFree(t, s, 0, 140<<20)
	must(t, job.Signal(syscall.SIGUSR1))
	wait.For(t, "home to learn of the growth", func() bool {
		p, err := s.Cluster.Process("n1", job.PID())
		return err == nil && p.RSSBytes > 150e6
	})
	must(t, s.PowerOff("n2"))
	err = wait.Err("the warning", func() bool {
		log, _ := s.AgentLog("n1")
		return strings.Contains(log, "and waits until n1 has")
	})
	if err != nil {
		t.Fatalf("%v\n%s", err, s.Says(job.PID()))
	}
	endHog()
	wait.For(t, "the takeover", func() bool { return s.where(job.PID()) == "n1" })
	wantLetters(t, job, out, "150000000")
}

// growsOnDemand takes 150 MB after SIGUSR1, and then forces a copy. SIGUSR2 makes it count its letters.
const growsOnDemand = `$SIG{USR1} = sub { $x = "a"; $x x= 150e6; kill 0, 1; print "grown\n" }; $SIG{USR2} = sub { print $x =~ tr/a//; exit };
	print "\n"; select undef, undef, undef, 0.002 while 1`

// awaitShortage waits until ps gives a reason with these words for which a process waits.
func awaitShortage(t *testing.T, s *Site, pid int, words string) {
	t.Helper()
	wait.For(t, "the reason "+words, func() bool {
		p, err := s.Cluster.Process("n1", pid)
		return err == nil && strings.Contains(p.Refusals.String(), words)
	})
}

// TestHomeWithoutDisk: a guest waits while home has no room for its next copy, and keeps the last one.
func TestHomeWithoutDisk(t *testing.T) {
	for _, end := range []string{"copy", "takeover"} {
		t.Run(end, func(t *testing.T) {
			need(t, "perl")
			s, err := Up(lab.Options{Name: "diskless", Memory: 256 << 20})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			must(t, s.linkCopies("n1", "/dev/shm"))
			job, out := startPerl(t, s, growsOnDemand)
			endHog := hog(t, s, "130e6")
			awaitFree(t, s, 0, 140<<20)
			must(t, job.Signal(syscall.SIGUSR1))
			awaitShortage(t, s, job.PID(), "Its next copy")
			want := id.Node("n2")
			if end == "takeover" {
				must(t, s.KillGuests("n2"))
				awaitShortage(t, s, job.PID(), "It has lost n2")
				want = "n1"
			}
			endHog()
			line, err := out.ReadString('\n')
			if where := s.where(job.PID()); line != "grown\n" || where != want {
				t.Fatalf("the process prints %q, %v on %s; want it on %s", line, err, where, want)
			}
			wantLetters(t, job, out, "150000000")
		})
	}
}

// TestSignalEndsWaitOnDisk: a signal reaches a process that does not fit into its home, and no other process dies.
func TestSignalEndsWaitOnDisk(t *testing.T) {
	for name, c := range map[string]struct{ handler, ends string }{
		"fatal":   {"", "status 143"},
		"handled": {`$SIG{TERM} = sub { exit 7 };`, "status (7|137)"},
	} {
		t.Run(name, func(t *testing.T) {
			need(t, "perl")
			s, err := Up(lab.Options{Name: "signalled", Memory: 256 << 20})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			feature.Unless(t, hasRoom(s.CopyDir("n1")))
			job, out := startPerl(t, s, c.handler+growsOnDemand)
			bystander, _ := startAtHome(t, s, "perl", "-e", `$| = 1; $x = "b"; $x x= 170e6; $SIG{USR1} = sub { exit }; print "\n"; sleep 1000`)
			awaitFree(t, s, 0, 100<<20)
			must(t, job.Signal(syscall.SIGUSR1))
			_, err = out.ReadString('\n')
			must(t, err)
			must(t, s.KillGuests("n2"))
			awaitShortage(t, s, job.PID(), "waits on disk")
			must(t, job.Signal(syscall.SIGTERM))
			if err := job.Wait(); !regexp.MustCompile(c.ends).MatchString(fmt.Sprint(err)) {
				t.Errorf("the job ends with %v, want %s", err, c.ends)
			}
			must(t, bystander.Signal(syscall.SIGUSR1))
			must(t, bystander.Wait())
		})
	}
}

// TestEvictedGuestWaitsOnDisk: home refuses a guest for which it has no memory, and ps says why. Home is not
// short of memory, but moves another copy to the disk to make room.
func TestEvictedGuestWaitsOnDisk(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "waits", Memory: 256 << 20})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	feature.Unless(t, hasRoom(s.CopyDir("n1")))
	job, out := startPerl(t, s, `$SIG{USR2} = sub { print $x =~ tr/a//; exit };
		$x = "a"; $x x= 120e6; print "\n"; select undef, undef, undef, 0.002 while 1`)
	shadow, err := s.HostPID("n1", job.PID())
	must(t, err)
	other := s.Command("n1", cluster.User1, "perl", "-e", `$x = "b"; $x x= 105e6; select undef, undef, undef, 0.002 while 1`)
	must(t, other.Start())
	defer func() { must(t, other.Signal(syscall.SIGKILL)) }()
	must(t, wait.Err("the shadow to free a part", func() bool { return cluster.Measure(shadow).Bytes < 70e6 }))
	defer hog(t, s, "55e6")()
	must(t, wait.Err("the shadow to free the rest", func() bool { return cluster.Measure(shadow).Bytes < 10e6 }))
	awaitFree(t, s, 70e6, 115e6)
	said, err := s.Shell("n2", cluster.Root, "mosixctl expel 2>&1")
	if err == nil || !strings.Contains(said, "cannot come home until n1 has") {
		t.Fatalf("expel says %q, %v", said, err)
	}
	must(t, s.KillGuests("n2"))
	for _, command := range []string{"ps", fmt.Sprint("explain ", job.PID())} {
		must(t, wait.Err("the reason in "+command, func() bool {
			said, err := s.Shell("n1", cluster.User1, "mosixctl "+command+" 2>&1")
			return err == nil && strings.Contains(said, "waits on disk")
		}))
	}
	must(t, s.send(t.Context(), other.PID(), "n2"))
	must(t, wait.Err("the takeover", func() bool { return s.where(job.PID()) == "n1" }))
	wantLetters(t, job, out, "120000000")
}

// TestForkWaitsForMemory: a call that needs home waits while the process does not fit there, but SIGTERM acts.
func TestForkWaitsForMemory(t *testing.T) {
	need(t, "perl")
	s, err := Up(lab.Options{Name: "forks", Memory: 256 << 20})
	must(t, err)
	defer func() { must(t, s.Down()) }()
	feature.Unless(t, hasRoom(s.CopyDir("n1")))
	job, _ := startPerl(t, s, `$SIG{USR1} = sub { $go = 1 }; $SIG{TERM} = sub { exit };
		$x = "a"; $x x= 60e6; print "\n"; select undef, undef, undef, 0.002 until $go; fork or exit; sleep 1 while 1`)
	shadow, err := s.HostPID("n1", job.PID())
	must(t, err)
	defer hog(t, s, "150e6")()
	must(t, wait.Err("the shadow to free its memory", func() bool { return cluster.Measure(shadow).Bytes < 10e6 }))
	awaitFree(t, s, 90e6, 256e6)
	defer hog(t, s, "44e6")() // the job would still fit, but leave too little
	awaitFree(t, s, 0, 75e6)
	must(t, job.Signal(syscall.SIGUSR1))
	must(t, wait.Err("the refusal", func() bool {
		p, err := s.Cluster.Process("n1", job.PID())
		return err == nil && len(p.Refusals) == 1 && p.Refusals[0].What == api.RefusalHomeMemory
	}))
	must(t, job.Signal(syscall.SIGTERM))
	must(t, wait.Err("the end of the wait", func() bool { return s.where(job.PID()) != "n2" }))
}
