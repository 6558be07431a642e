package judge

import (
	"cmp"
	"slices"
	"testing"

	"mosix/test/soak"
)

// TestOutside watches jobs from home: it looks at their files, reads their pipes slowly, and kills them.
func TestOutside(t *testing.T) {
	c, disks := startWith(t, "", watchedDisks())
	series{draw: orReplay(t, outsideScripts().Example), scripts: cmp.Or(*count, soak.Size(4, 64))}.run(t, c, disks)
}

// FuzzPlayerOutput checks that the trace and the requests do not depend on how a pipe divides the text.
func FuzzPlayerOutput(f *testing.F) {
	f.Add([]byte("#moved\n#kill-guest 71\n#kill-guest x\nend"), uint8(3))
	f.Fuzz(func(t *testing.T, text []byte, size uint8) {
		collect := func(size int) (trace string, pids []int) {
			out := playerOutput{kill: func(pid int) (bool, error) {
				pids = append(pids, pid)
				return true, nil
			}}
			for part := range slices.Chunk(text, size) {
				if _, err := out.Write(part); err != nil {
					t.Fatal(err)
				}
			}
			return out.trace.String(), pids
		}
		want, wantPIDs := collect(len(text) + 1)
		got, gotPIDs := collect(int(size) + 1)
		if got != want || !slices.Equal(gotPIDs, wantPIDs) {
			t.Errorf("in parts: %q and %v; at once: %q and %v", got, gotPIDs, want, wantPIDs)
		}
	})
}
