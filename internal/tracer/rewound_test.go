package tracer

import (
	"syscall"
	"testing"

	"mosix/internal/feature"
	"mosix/internal/stub"
)

// TestRewoundWrite: write has the number 1. A thread that is about to repeat it has not written one byte.
func TestRewoundWrite(t *testing.T) {
	feature.Need(t, feature.Unfiltered)
	cmd, _, _ := victim(t)
	err := Run(func() error {
		p, err := Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		l, err := p.Seize(p.PID)
		if err != nil {
			return err
		}
		if err := p.FindSyscall(l); err != nil {
			return err
		}
		for _, rewound := range []bool{true, false} {
			r := l.Regs
			r.OrigRAX, r.RAX, r.RDI, r.RSI, r.RDX, r.RCX = syscall.SYS_WRITE, 1, 1, r.RSP, 4096, r.RIP
			if rewound {
				r.RCX += syscallSize
			}
			before := r
			if err := l.CarryOn(&r, false); err != nil || (r == before) != rewound {
				t.Errorf("rewound: %v, takes a detour: %v, error: %v", rewound, r != before, err)
			}
		}
		return l.Release()
	})
	if err != nil {
		t.Fatal(err)
	}
}
