package homeend

// Urgency says when home needs the next copy. A call that waits for one asks the host itself.
type Urgency uint8

// The urgencies.
const (
	Soon   Urgency = iota + 1 // within seconds, for example after a signal
	Urgent                    // an input of the guest has changed
)

// wish has the reasons for the next copy.
type wish struct {
	urgency   Urgency // of the reasons since the last cut; 0: there is none
	beforeCut Urgency // of the earlier ones, until a copy is complete
	asked     Urgency // what the host was told; Urgent while a copy is on its way
	cut       int64   // position of the last cut
}

// noteCut says that a copy begins at this position. The host repeats it if it fails.
func (w *wish) noteCut(at int64) {
	w.beforeCut = min(max(w.beforeCut, w.urgency), Soon)
	w.cut = at
	w.urgency = 0
	w.asked = Urgent
}

func (w *wish) noteCommit() { w.asked, w.beforeCut = 0, 0 }

// WantCopy asks for a copy whose cut comes after this moment.
func (m *Machine) WantCopy(u Urgency) {
	if m.Protects() {
		m.guard.wish.urgency = max(m.guard.wish.urgency, u)
		m.attend()
	}
}

// Urgency returns when home needs the next copy, or 0.
func (m *Machine) Urgency() Urgency {
	if !m.Protects() {
		return 0
	}
	u := max(m.guard.wish.urgency, m.guard.wish.beforeCut)
	if m.guard.WantsCopy() {
		return max(u, Soon)
	}
	return u
}

func (m *Machine) askForCopy() {
	if !m.Protects() || m.host == nil {
		return
	}
	w := &m.guard.wish
	u := m.Urgency()
	if u > w.asked {
		w.asked = u
		m.host.WantsCopy(u)
	}
}
