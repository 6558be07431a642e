package restart

import (
	"fmt"
	"slices"

	"mosix/internal/image"
	"mosix/internal/mem"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
	"mosix/migrator/thaw"
)

// heritage returns the areas that process i keeps from a fork of its complete parent. The two then share their
// equal pages, as they did before.
func (t *tree) heritage(i int) (out []mem.Range) {
	p := &t.job.Processes[i]
	if p.Parent == checkpoint.None || p.Zombie != nil || len(p.RingAreas) > 0 {
		return nil
	}
	parent := &t.job.Processes[p.Parent]
	if p.Image.Exe != parent.Image.Exe || p.VDSO.At != parent.VDSO.At || freeze.FreeBase(p.Areas(), 0) != freeze.FreeBase(parent.Areas(), 0) {
		return nil
	}
	for _, a := range p.Areas() {
		b := image.Find(parent.Areas(), a.Start)
		if b != nil && a.End <= b.End && !a.File && !b.File && !a.GrowsDown && !b.GrowsDown && a.Prot == b.Prot && a.Advice == b.Advice &&
			a.Advice&(image.DontFork|image.WipeOnFork|image.Locked) == 0 {
			out = append(out, a.Range)
		}
	}
	return mem.Normalize(out)
}

// pagesOf returns the pages that process i has after fill. A rehearsal needs only those of small areas.
func (t *tree) pagesOf(i int) checkpoint.Runs {
	const small = 1 << 20
	p := &t.job.Processes[i]
	if !t.rehearsal {
		return p.Memory
	}
	return slices.DeleteFunc(slices.Clone(p.Memory), func(r checkpoint.Run) bool { return image.Find(p.Areas(), r.At).Len() > small })
}

// fill gives their memory to the processes that exist and have none yet.
func (t *tree) fill() error {
	inherited, readOnly := map[image.Object]int{}, map[image.Object]int{}
	for i, o := range t.job.Objects {
		inherited[o.ID()] = t.base + firstFD + len(t.opened) + i
		readOnly[o.ID()] = inherited[o.ID()] + len(t.objects)
	}
	kernel, err := eligible.LocalVDSO()
	foreign := err != nil || kernel != t.job.Kernel
	var targets []checkpoint.Target
	for ; t.filled < len(t.members); t.filled++ {
		m, p, runs := t.members[t.filled], &t.job.Processes[t.filled], t.pagesOf(t.filled)
		if p.Zombie != nil {
			continue
		}
		if m.Files, m.ReadOnly = inherited, readOnly; len(m.Inherited) > 0 {
			parents := t.pagesOf(p.Parent)
			surplus := mem.Subtract(parents.Ranges(), runs.Ranges())
			m.Stale, runs = mem.Subtract(surplus, mem.Subtract(surplus, m.Inherited)), runs.Without(parents, m.Inherited)
		}
		for _, a := range p.RingAreas {
			m.Rings = append(m.Rings, thaw.RingArea{Range: a.Range, Offset: a.Offset, FD: t.base + firstFD + a.File})
		}
		if err := m.LayOut(thaw.VDSO(p.VDSO), foreign); err != nil {
			return fmt.Errorf("process %d: %w", p.PID, err)
		}
		targets = append(targets, checkpoint.Target{Runs: runs, Put: withoutDroppable(p.Areas(), m.Write)})
	}
	return t.r.Load(targets...)
}
