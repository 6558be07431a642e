package libc

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"mosix/internal/fault"
	"mosix/internal/feature"
	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestAdapt changes a shell that waits for a line, and lets it go on.
func TestAdapt(t *testing.T) {
	feature.Need(t, feature.MapFiles)
	faults := filepath.Join(t.TempDir(), "faults")
	must(t, errors.Join(os.WriteFile(faults, []byte(WithoutAVX2.Name()+" error\n"), 0o600), fault.Arm(faults)))
	defer fault.Disarm()
	sh := exec.Command("sh", "-c", `echo; read x; [ "${PATH}a" != "${PATH}b" ]`)
	in, err := sh.StdinPipe()
	out, err2 := sh.StdoutPipe()
	must(t, errors.Join(err, err2, sh.Start()))
	defer in.Close()
	_, err = bufio.NewReader(out).ReadByte()
	p, err2 := tracer.Open(sh.Process.Pid, stub.Load())
	must(t, errors.Join(err, err2))
	defer p.Close()
	as, _, err := procfs.Default.Areas(p.PID, "maps", mem.Range{})
	must(t, err)
	without := func(prefix string) []image.Area {
		return slices.DeleteFunc(slices.Clone(as), func(a image.Area) bool { return a.Name == codeOf(as, prefix)[0].Name })
	}
	for _, prefix := range []string{"ld-", "libc."} {
		if _, err := (Need{Narrow: true}).Patches(p, without(prefix)); !errors.Is(err, ErrUnknown) {
			t.Errorf("without %s: %v", prefix, err)
		}
	}
	for need, least := range map[Need]int{{Sets: 7}: 4, {Narrow: true}: 25} {
		due, err := need.Patches(p, as)
		if t.Logf("%+v: %d patches", need, len(due)); err != nil || len(due) < least {
			t.Fatalf("want at least %d: %v", least, err)
		}
		must(t, tracer.Run(func() error {
			err := p.SeizeAll()
			for _, x := range due {
				if !x.Disturbs(p.Leader().Regs.RIP) {
					err = errors.Join(err, x.Apply(p))
				}
			}
			return errors.Join(err, p.ReleaseAll())
		}))
		if left, err := need.Patches(p, as); err != nil || len(left) > 1 {
			t.Errorf("%d patches are left: %v", len(left), err)
		}
	}
	must(t, errors.Join(in.Close(), sh.Wait()))
}

const saving = "\x90\xb8\xee\x00\x08\x00\x31\xd2\x90\x0f\xc7\x64\x24\x40"

func TestMasks(t *testing.T) {
	masks, err := masksIn([]byte(saving))
	if err != nil || len(masks) != 1 {
		t.Fatal(masks, err)
	}
	for rip, want := range map[uint64]bool{1: false, 6: true, 9: true, 14: false} {
		if masks[0].Disturbs(rip) != want {
			t.Errorf("a thread at %d: want %v", rip, want)
		}
	}
	if _, err := masksIn([]byte(saving[3:])); !errors.Is(err, ErrUnknown) {
		t.Errorf("XSAVEC without its mask: %v", err)
	}
}

func FuzzCode(f *testing.F) {
	f.Add([]byte(saving + "\xb8\x62\x00\x00\x00\x0f\x05\xb8\x3d\x00\x00\x00\x0f\x05"))
	f.Fuzz(func(t *testing.T, code []byte) {
		found, _ := masksIn(code) // most inputs are unknown
		for _, s := range SitesIn(code) {
			found = append(found, Patch{at: s.At, old: []byte(s.Code)})
		}
		for _, x := range found {
			if !slices.Equal(code[x.at:][:len(x.old)], x.old) {
				t.Errorf("%x is not at %v", x.old, x.at)
			}
		}
	})
}
