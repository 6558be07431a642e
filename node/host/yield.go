package host

import (
	"context"
	"errors"
	"time"

	"mosix/node/ferry"
)

// yieldWhole sends an unprotected guest home, however long that takes. The guest stands still from the
// start. Such a move does not survive a stall of the link, so the second attempt is an ordinary one.
func (t *Tenant) yieldWhole(cause string) (err error) {
	for _, atOnce := range []bool{true, false} {
		for {
			err = t.goHome(context.Background(), cause, ferry.Manner{Must: true, AtOnce: atOnce})
			if !errors.Is(err, errOnItsWay) { // the move of its family may take minutes
				break
			}
			select {
			case <-t.h.Context.Done():
				return err
			case <-time.After(50 * time.Millisecond):
			}
		}
		if err == nil {
			return nil
		}
		t.h.Log.Debug("an unprotected guest cannot go home", "process", t.Guest.Process, "frozen", atOnce, "err", err)
	}
	return err
}
