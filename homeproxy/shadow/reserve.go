package shadow

import (
	"errors"
	"os"
	"slices"
	"time"

	"mosix/homeproxy/homeend"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// reserve keeps disk space for held writes, in files without a name. An fallocate of the written file itself would
// change its mtime and wake its watchers, and a held truncation would undo it.
type reserve struct {
	ballast []*os.File
	sizes   map[uint64]int64 // bytes that were asked for, by mount
	round   int              // how often the space was freed
	due     bool             // a timer runs
}

const (
	// reserveAfter spares output that a copy soon follows. Until then the free space that kern.WriteRoom demands must do.
	reserveAfter = 20 * time.Millisecond
	// reserveSlack covers partly used blocks, and the writes until the next timer.
	reserveSlack = 1 << 20
)

// reserveSoon follows each held write to a local file.
func (k *kernel) reserveSoon() {
	if !k.reserve.due {
		k.reserve.due = true
		k.After(reserveAfter, k.growReserve)
	}
}

// growReserve reserves the size of the outbox on each mount to which it writes.
func (k *kernel) growReserve() {
	r := &k.reserve
	r.due = false
	if r.sizes == nil {
		r.sizes = map[uint64]int64{}
	}
	for _, f := range k.outlets.files {
		facts, err := kern.CachedOf(f.File)
		lacking := int64(k.s.machine.HeldBytes()) + reserveSlack/2 - r.sizes[facts.Mount]
		if err == nil && !f.served && lacking > 0 {
			size := max(lacking+reserveSlack/2, r.sizes[facts.Mount]/2) // so that the files stay few
			r.sizes[facts.Mount] += size
			go k.addBallast(facts.Mount, size, r.round)
		}
	}
}

// addBallast runs without Shadow.mu, because the path to a mount can lead through a file server.
func (k *kernel) addBallast(mount uint64, size int64, round int) {
	f, err := ballastOn(k.s.PID, mount, size)
	if err != nil {
		k.s.log.Debug("cannot reserve disk space for held output", "process", k.s.Process, "err", err)
		return
	}
	k.s.Step(func(*homeend.Machine) {
		if k.reserve.round == round {
			k.reserve.ballast = append(k.reserve.ballast, f)
		} else {
			f.Close()
		}
	})
}

func ballastOn(pid int, mount uint64, size int64) (*os.File, error) {
	dir, err := kern.Handle(procfs.Default.Path(pid, "root") + mountOf(pid, mount).Point)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if facts, err := kern.CachedOf(dir); err != nil || facts.Mount != mount {
		return nil, errors.New("no path leads to the root of its mount")
	}
	return kern.Ballast(dir, size)
}

// mountOf returns the mount of process pid that has this ID, or a zero Mount.
func mountOf(pid int, id uint64) procfs.Mount {
	all, _ := procfs.Default.Mounts(pid) // empty if the process has ended
	i := slices.IndexFunc(all, func(m procfs.Mount) bool { return m.ID == id })
	if i < 0 {
		return procfs.Mount{}
	}
	return all[i]
}

// UseReserve implements homeend.Process.
func (k *kernel) UseReserve() bool {
	r := &k.reserve
	had := len(r.ballast) > 0
	for _, f := range r.ballast {
		f.Close()
	}
	r.ballast, r.sizes = nil, nil
	r.round++
	return had
}
