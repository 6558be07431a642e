package thaw

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"testing"

	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// TestUnite: the area keeps its content, and each page is saved while the process still has it. So the
// death of an agent loses nothing.
func TestUnite(t *testing.T) {
	feature.Need(t, feature.PtraceSeize, feature.Pidfd, feature.ProcessVM)
	cmd := exec.Command("sleep", "1000")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	const start, size, rw = 1 << 40, 80 << 20, abi.ProtRead | abi.ProtWrite
	a := image.Area{Range: mem.Range{Start: start, End: start + size}, Prot: rw}
	want, saved, got := bytes.Repeat([]byte("content"), size)[:size], make([]byte, size), make([]byte, size)
	err := tracer.Run(func() error {
		p, err := tracer.Open(cmd.Process.Pid, stub.Load())
		if err != nil {
			return err
		}
		defer p.Close()
		if err := p.SeizeAll(); err != nil {
			return err
		}
		l := p.Leader()
		if err := p.Plant(l, stub.Base, 1); err != nil {
			return err
		}
		if _, err := l.MustBatch("two parts", []stub.Call{mapCall(a, rw), tracer.NewCall(abi.SysMadvise, start, size/2, abi.MadvDontFork)}); err != nil {
			return err
		}
		_, err = p.WriteMemory(start, want)
		err = errors.Join(err, unite(p, l, []image.Area{a}, func(r mem.Range) error {
			_, err := p.ReadMemory(r.Start, saved[r.Start-start:r.End-start])
			return err
		}))
		if as, _ := areasOf(p); image.Find(as, start).Range != a.Range {
			return errors.Join(err, fmt.Errorf("the area is %v", image.Find(as, start).Range))
		}
		_, read := p.ReadMemory(start, got)
		return errors.Join(err, read)
	})
	if err != nil || !bytes.Equal(got, want) || !bytes.Equal(saved, want) {
		t.Errorf("content kept: %v, saved: %v; %v", bytes.Equal(got, want), bytes.Equal(saved, want), err)
	}
}
