package ferry

import (
	"errors"
	"log/slog"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/thaw"
)

// ErrBusy means that a process could notice a stop at this moment.
var ErrBusy = errors.New("the process could notice a stop now")

// CountChildren maps a page of counts (see package thaw) into process pid, which runs at home. With
// that page the process sees the CPU time that its children use on other nodes. CountChildren does
// nothing if the process has such a page or cannot use one, or if allowed returns false. It stops
// the process briefly, and returns ErrBusy unless ToleratesStop is true.
func CountChildren(pid int, code *stub.Code, log *slog.Logger, allowed func() (bool, error)) error {
	return tracer.Run(func() error {
		h, err := NewHolder(pid, code, log)
		if err != nil {
			return err
		}
		defer h.P.Close()
		if thaw.HasCounts(pid) || !thaw.CanCount(h.P) {
			return nil
		}
		if ok, err := allowed(); !ok {
			return err
		}
		if !ToleratesStop(pid) {
			return ErrBusy
		}
		err = h.addCounts()
		h.repeatRandom()
		return errors.Join(err, h.Resume())
	})
}

// addCounts stops the process and gives it the page. All threads must stop, because they share the code of libc.
func (h *Holder) addCounts() error {
	if _, err := h.StopLeader(); err != nil {
		return err
	}
	if err := h.Stop(); err != nil {
		return err
	}
	for _, t := range h.P.Held() {
		if kern.Dispatches(t.TID) || !t.Allows(seccomp.Needed...) { // the page makes some of these calls
			return nil
		}
	}
	return thaw.CountChildren(h.P)
}

// repeatRandom restarts each getrandom that the stop has cut short. ToleratesStop cannot see that call,
// because it does not sleep.
func (h *Holder) repeatRandom() {
	const getrandom = 318
	for _, t := range h.P.Held() {
		r := &t.Regs
		returns := r.OrigRAX == getrandom && r.RCX == r.RIP
		if returns && int64(r.RAX) > 0 && r.RAX < r.RSI {
			r.RAX = ^uint64(abi.ERestartNoInt - 1)
		}
	}
}
