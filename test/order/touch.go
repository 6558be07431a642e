package order

import (
	"fmt"
)

// touchNr is no system call. It stands for an instruction that changes anchored memory.
const touchNr = 1000

// touches reports whether t waits in the page fault of that instruction.
func (p *process) touches(t *task) bool {
	return p.isGuest && t.at == inUser && t.regs.RBX == prepared && t.regs.RAX == touchNr
}

func (t *task) endTouch() {
	t.regs.RBX = 0
	t.regs.RIP += 2 * callSize
}

func (h *host) listTouches() {
	for _, t := range h.p.tasks {
		if h.p.touches(t) && !t.delayed && !t.held && !h.p.halted && !h.p.hasSignal(t) && !h.runs("touch") {
			h.w.can("host sees a touch", t.tid, func() { h.serveTouch(t) })
		}
	}
}

func (h *host) serveTouch(t *task) {
	t.delayed = h.m.DelaysTouch(t.tid)
	if t.delayed {
		return
	}
	h.spawn("touch", func(wait waiter) {
		h.borrow(wait)
		held := h.seize(wait, t.tid) != nil
		if held {
			h.queue(wait, nil, t)
			h.touch(t)
		}
		h.release(wait, func() { h.m.Return(held) })
	})
}

// touch executes the touch of a held thread, if the machine permits it.
func (h *host) touch(t *task) {
	if !h.p.touches(t) {
		return
	}
	number, ok := h.m.Touch(heldOf(t)[0])
	if !ok {
		return
	}
	if h.protected {
		h.checkStands(t, number)
	}
	t.endTouch()
	h.m.Touched(t.tid)
	h.asked, h.stands = false, false
}

// checkStands checks that t has computed nothing since the copy with this number.
func (h *host) checkStands(t *task, number uint64) {
	if h.copies[number][t.tid] != h.p.worked[t.tid] {
		broken(LawFinal, fmt.Sprintf("thread %d has left its place in copy %d", t.tid, number))
	}
}

// copied is hostend.Machine.Copied. The delayed threads touch again.
func (h *host) copied(number uint64) {
	h.m.Copied(number)
	for _, t := range h.p.tasks {
		t.delayed = false
	}
}
