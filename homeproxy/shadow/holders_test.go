package shadow

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/feature"
	"mosix/test/wait"
)

// holding starts a process that has these files as its descriptors 3, 4 and so on.
func holding(v viewed, files ...*os.File) (pid int) {
	cmd := exec.Command("sleep", "1000")
	cmd.ExtraFiles = files
	v.must(cmd.Start())
	v.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // its status is that of the kill
	return cmd.Process.Pid
}

func TestSurvey(t *testing.T) {
	feature.Need(t, feature.TraceOthers, feature.Kcmp, feature.Pidfd)
	v := viewed{t, filepath.Join(t.TempDir(), "file")}
	var r, w [3]*os.File
	for i := range r {
		var err error
		r[i], w[i], err = os.Pipe()
		v.must(err)
		defer r[i].Close()
		defer w[i].Close()
	}
	shared := v.open(os.O_CREATE)
	holding(v, shared, v.open(0), w[0], r[1])
	pid := holding(v, shared, v.open(0), r[0], r[1], r[2], w[2])
	s, _, _ := unparked()
	s.PID = pid
	ds := descriptors{s: s, alone: map[int32]bool{}}
	for fd, want := range map[int32]bool{3: false, 4: true, 5: true, 6: false, 7: true} {
		wait.For(t, "no other test hides descriptors in a socket", func() bool {
			ds.survey(fd)
			_, known := ds.alone[fd]
			return known
		})
		if ds.alone[fd] != want {
			t.Errorf("descriptor %d is alone: %v", fd, ds.alone[fd])
		}
	}
}

// TestCalm: an answer that a survey finds during a dup2 would outlast its file.
func TestCalm(t *testing.T) {
	for nr, want := range map[uint32]bool{abi.SysRead: true, abi.SysNanosleep: true, abi.SysDup2: false, abi.SysClose: false} {
		s, out, _ := unparked()
		if !s.kernel.areCalm() {
			t.Error("an idle shadow is not calm")
		}
		if s.machine.Call(out, onlyThread, 1, homeproxy.Request{Nr: nr}, false); s.machine.IsIdle(onlyThread) || s.kernel.areCalm() != want {
			t.Errorf("call %d: idle %v, calm %v", nr, s.machine.IsIdle(onlyThread), s.kernel.areCalm())
		}
	}
}
