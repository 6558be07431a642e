package ferry

import (
	"errors"
	"slices"
	"time"

	"mosix/internal/kern"
	"mosix/migrator/eligible"
	"mosix/migrator/freeze"
	"mosix/migrator/libc"
	"mosix/migrator/thaw"
)

// adapt changes the C library of a running process for the target's processor. It comes before precopy, so
// that the threads have left the old functions by the freeze.
func (t *outMember) adapt() error {
	const tries = 50
	for range tries {
		if due, err := t.patches(); len(due) == 0 {
			return err
		}
		if err := errors.Join(t.stopAndPatch(), t.Resume()); err != nil {
			return err
		}
		kern.Nap(time.Millisecond)
	}
	return errors.New("a thread stays in code of its C library that must change for the target's processor; try again")
}

func (t *outMember) stopAndPatch() error {
	if err := t.Stop(); err != nil {
		return err
	}
	due, err := t.patches()
	if thaw.StandsAt(t.P, func(rip uint64) bool {
		return slices.ContainsFunc(due, func(x libc.Patch) bool { return x.Disturbs(rip) })
	}) {
		return nil
	}
	for _, x := range due {
		err = errors.Join(err, x.Apply(t.P))
	}
	return err
}

func (t *outMember) patches() ([]libc.Patch, error) {
	need := t.m.findings.Libc[t.id]
	if need.Narrow = need.Narrow || libc.WithoutAVX2.Hit() != nil; !need.Narrow && need.Sets == 0 {
		return nil, nil
	}
	as, _, err := freeze.Areas(t.P)
	if err != nil {
		return nil, err
	}
	due, err := need.Patches(t.P, as)
	if errors.Is(err, libc.ErrUnknown) {
		err = refused(eligible.CPUFeature, "The target's processor has other registers, and its C library cannot be adapted to them; start it with mosixctl run --portable.", err.Error())
	}
	return due, err
}
