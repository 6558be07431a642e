package burst

import "mosix/internal/mem"

const (
	mostHabits = 64
	// doubts is how often a load goes with a copy, after home has refused it without one.
	doubts = 32
)

// Habits guesses from the last touch of a thread whether its next one is a load that needs no copy.
type Habits struct {
	last  site
	after map[site]habit
}

// site is the address of a touching instruction, and that of its operand.
type site struct{ code, data mem.Addr }

type habit struct {
	load   bool
	doubts int
}

// ExpectsLoad returns the guess.
func (h *Habits) ExpectsLoad() bool { return h.after[h.last] == habit{load: true} }

// Saw says whether the next touch is a load.
func (h *Habits) Saw(load bool) { h.set(habit{load, max(h.after[h.last].doubts-1, 0)}) }

// Refused says that home has asked for a copy before that touch.
func (h *Habits) Refused() { h.set(habit{doubts: doubts}) }

// Made says that home has executed t, whose instruction is at the address code.
func (h *Habits) Made(t *Touch, code mem.Addr) {
	operand, _, _ := t.Operand()
	h.last = site{code, operand.Start}
}

func (h *Habits) set(x habit) {
	if h.after == nil || len(h.after) >= mostHabits {
		h.after = map[site]habit{}
	}
	h.after[h.last] = x
}
