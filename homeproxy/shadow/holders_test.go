package shadow

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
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
	other := holding(v, shared, v.open(0), w[0], r[1])
	pid := holding(v, shared, v.open(0), r[0], r[1], r[2], w[2])
	s, _, _ := unparked()
	s.PID = pid
	ds := descriptors{s: s, alone: map[int32]bool{}}
	for fd, want := range map[int32]struct {
		alone, onlyReader bool
		writers           []int
	}{3: {}, 4: {alone: true}, 5: {true, true, []int{other}}, 6: {}, 7: {true, false, []int{pid}}} {
		var onlyReader bool
		wait.For(t, "no other test hides descriptors in a socket", func() (ok bool) {
			onlyReader, ok = ds.survey(fd)
			return ok
		})
		writers := ds.pipeWriters(fd)
		if ds.alone[fd] != want.alone || onlyReader != want.onlyReader || !slices.Equal(writers, want.writers) {
			t.Errorf("descriptor %d: alone %v, only reader %v, writers %v; want %+v", fd, ds.alone[fd], onlyReader, writers, want)
		}
	}
}

// TestLaterReader: a survey for one pipe must not answer for another one, which can still get a second reader.
func TestLaterReader(t *testing.T) {
	feature.Need(t, feature.TraceOthers, feature.Kcmp, feature.Pidfd)
	v := viewed{t, ""}
	var r [2]*os.File
	for i := range r {
		end, w, err := os.Pipe()
		v.must(errors.Join(err, w.Close()))
		defer end.Close()
		r[i] = end
	}
	s, _, _ := unparked()
	ds := descriptors{s: s, alone: map[int32]bool{}, onlyReader: map[int32]bool{}}
	s.PID = holding(v, r[0], r[1])
	// Another test may have descriptors in a socket.
	wait.For(t, "the first pipe has one reader", func() bool {
		clear(ds.onlyReader)
		return ds.isOnlyReader(3)
	})
	if holding(v, r[1]); ds.isOnlyReader(4) {
		t.Error("the second reader of the other pipe is missed")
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
