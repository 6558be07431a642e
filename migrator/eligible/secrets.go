package eligible

import (
	"bytes"
	"encoding/binary"
	"os"

	"mosix/internal/procfs"
)

// This file keeps processes at home whose secrets a host would get, or show.

// smallestPool is the size of the smallest pool of secure memory that libgcrypt locks. Libraries such as
// libssh ask for it when they are loaded, also into programs that never use them, such as ffmpeg.
const smallestPool = 16 << 10

// locks sets Facts.LocksSecrets.
func (g *gatherer) locks() {
	locked := g.f.Status.VMLockedBytes
	g.f.LocksSecrets = locked > 0 && !(locked == smallestPool && g.hasUnusedPool())
}

// hasUnusedPool reports whether the first locked area is an unused pool. After an error it says no.
func (g *gatherer) hasUnusedPool() bool {
	areas, err := g.fs.Smaps(g.pid)
	if err != nil {
		return false
	}
	memory, err := os.Open(g.fs.Path(g.pid, "mem"))
	if err != nil {
		return false
	}
	defer memory.Close()
	for _, a := range areas {
		if a.Flags.Has(procfs.FlagLocked) {
			content := make([]byte, smallestPool)
			_, err := memory.ReadAt(content, int64(a.Start))
			return err == nil && a.End-a.Start == smallestPool && bytes.Equal(content, unusedPool())
		}
	}
	return false
}

// unusedPool returns a pool in which libgcrypt has allocated nothing: one free block, whose header has its size.
func unusedPool() []byte {
	const header = 8
	pool := make([]byte, smallestPool)
	binary.LittleEndian.PutUint32(pool, smallestPool-header)
	return pool
}

// judgeSecrets refuses a process that guards secrets, or whose arguments a host cannot hide.
func judgeSecrets(r *refusals, f *Facts) {
	if rules[rule{"secret", f.Stat.Comm}] {
		r.add(Secrets, "It handles keys or passwords, which root of a host could read; it stays where it is.", "it is called %q", f.Stat.Comm)
	} else if f.LocksSecrets {
		r.add(Secrets, "It has locked memory (mlock), as programs do for keys and passwords, and root of a host could read that; it can move when it has unlocked it.",
			"VmLck: %d kB in /proc/%d/status", f.Status.VMLockedBytes>>10, f.PID)
	}
	// See image.Layout.Hidden. The end of the environment is 0 during execve.
	if f.Stat.ArgEnd != f.Stat.EnvStart && f.Stat.EnvEnd != 0 {
		r.add(Arguments, "It has given its arguments a new place (prctl PR_SET_MM), where a host cannot hide them from its users; it stays where it is.",
			"arg_end differs from env_start in /proc/%d/stat", f.PID)
	}
}
