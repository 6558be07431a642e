package host

import "mosix/node/ferry"

// yieldWhole sends an unprotected guest home, however long that takes. The guest stands still from the
// start. Such a move does not survive a stall of the link, so the second attempt is an ordinary one.
func (t *Tenant) yieldWhole(cause string) (err error) {
	for _, atOnce := range []bool{true, false} {
		if err = t.goHomeNext(t.h.Context, cause, ferry.Manner{Must: true, AtOnce: atOnce}); err == nil {
			return nil
		}
		t.h.Log.Debug("an unprotected guest cannot go home", "process", t.Guest.Process, "frozen", atOnce, "err", err)
	}
	return err
}
