package conformance

import (
	"testing"

	"mosix/internal/id"
)

func TestWhyHome(t *testing.T) {
	const log = `level=INFO msg="a guest goes home for a system call" process=11@n1 call=clone3
level=INFO msg="a guest goes home for a system call" process=11@n1 call=mmap
level=INFO msg="a guest goes home for a system call" process=12@n1 call="int 0x80"
level=INFO msg="calling a process home" process=13@n1 where=n2 why=undumpable evidence=none
level=WARN msg="a process continues from its copy" process=14@n1 host=n2 why="n2 is silent" repeated=1s
level=INFO msg="came home" process=1@n1 from=n2 cause=command
`
	for pid, want := range map[id.HomePID]string{1: "", 11: forFork, 12: "int 0x80", 13: "undumpable", 14: "n2 is silent"} {
		if got := whyHome(log, id.Process{Home: "n1", PID: pid}); got != want {
			t.Errorf("process %d: got %q, want %q", pid, got, want)
		}
	}
}

func TestCheckPlace(t *testing.T) {
	const forking, locking, timing = "tree/fork_exit_status", "memory/mlock_is_counted", "a call that no copy reaches"
	for _, x := range []struct {
		name      string
		protected bool
		why       string
		ok        bool
	}{
		{"unlisted", true, "", true}, {"unlisted", true, forFork, false},
		{"unlisted", true, timing, true}, {"unlisted", false, timing, false},
		{forking, true, forFork, true}, {forking, true, "", false},
		{forking, false, "", false}, {forking, false, forFork, true},
		{locking, true, "mlock", true}, {locking, true, "mmap", false}, {locking, false, "", false},
	} {
		if err := checkPlace(x.name, x.protected, x.why); (err == nil) != x.ok {
			t.Errorf("%+v: %v", x, err)
		}
	}
}
