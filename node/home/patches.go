package home

import (
	"mosix/internal/wire"
	"mosix/migrator/patch"
	"mosix/migrator/store"
	"mosix/node/ferry"
)

// patchLocked makes the small copy in the frame f the complete one. It drops a copy whose series home has ended.
// The host then begins another series.
func (a *away) patchLocked(f wire.Frame) (taken bool, err error) {
	k := &a.copies
	k.from = nil
	b, err := ferry.PatchOf(f)
	if err != nil {
		return false, err
	}
	if b.After == 0 {
		k.image = nil
		if err := k.store.BeginLog(); err != nil {
			return false, err
		}
	} else if !k.store.LogEndsWith(b.After) {
		return false, nil
	}
	img, err := patch.Onto(k.image, b.Image)
	if err != nil {
		return false, err
	}
	if err := a.commitLocked(img, func(c store.Copy) error { return k.store.Log(c, b.Pages) }); err != nil {
		return false, err
	}
	k.image = img
	return true, nil
}
