package tracer

import (
	"os/exec"
	"syscall"
	"testing"
	"time"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/stub"
)

// hold stops the process, injects calls before and after f, and releases the process.
func hold(pid int, unattended bool, f func() error) error {
	return Run(func() error {
		p, err := Open(pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		p.Unattended = unattended
		if err := p.SeizeAll(); err != nil {
			return err
		}
		l := p.Leader()
		calls := func() error {
			if _, err := l.MustCall("getpid", abi.SysGetpid); err != nil || p.Region == nil {
				return err
			}
			out, err := l.MustBatch("getpid", []stub.Call{NewCall(abi.SysGetpid), NewCall(abi.SysGetpid)})
			if err == nil && (out[0] != int64(pid) || out[1] != int64(pid)) {
				err = syscall.EBADMSG
			}
			return err
		}
		for _, step := range []func() error{calls, f, calls, func() error { return p.Plant(l, stub.Base, 1) }, calls, f, calls, func() error { return p.Uproot(l) }} {
			if err := step(); err != nil {
				return err
			}
		}
		return p.ReleaseAll()
	})
}

// TestTrapsOfItsOwn: a program gets each SIGTRAP that is sent to it, and no other, whatever calls are injected at the same time.
func TestTrapsOfItsOwn(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	for name, c := range map[string]struct {
		program string
		send    bool     // send two SIGTRAPs while it is held, which the kernel merges
		holds   int      // how often it is held
		trapped []string // what it prints until it gets SIGTERM
		ended   string   // what it prints then
	}{
		"a handler": {program: `trap 'echo trapped' TRAP; trap 'echo end; exit' TERM; echo ready; while :; do :; done`, send: true, holds: 1,
			trapped: []string{"trapped\n"}, ended: "end\n"},
		"ignored": {program: `trap '' TRAP; trap 'echo end; exit' TERM; echo ready; while :; do :; done`, send: true, holds: 3, ended: "end\n"},
		"its own ones": {program: `n=0; i=0; trap 'n=$((n+1))' TRAP; trap 'stop=1' TERM; echo ready
			while [ -z "$stop" ]; do kill -TRAP $$; i=$((i+1)); done; echo $((i-n))`, holds: 60, ended: "0\n"},
	} {
		for how, unattended := range map[string]bool{"in a guest": false, "at home": true} {
			t.Run(name+" "+how, func(t *testing.T) {
				cmd := exec.Command("sh", "-c", c.program)
				r := ready(t, cmd)
				send := func() error { return nil }
				if c.send {
					send = func() error { return cmd.Process.Signal(syscall.SIGTRAP) }
				}
				for range c.holds {
					if err := hold(cmd.Process.Pid, unattended, send); err != nil {
						t.Fatal(err)
					}
				}
				hung := time.AfterFunc(20*time.Second, func() { _ = cmd.Process.Kill() })
				defer hung.Stop()
				for i, want := range append(c.trapped, c.ended) {
					if i == len(c.trapped) {
						if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
							t.Fatal(err)
						}
					}
					if s, err := r.ReadString('\n'); s != want {
						t.Fatalf("it says %q, want %q (%v)", s, want, err)
					}
				}
			})
		}
	}
}
