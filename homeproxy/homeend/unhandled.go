package homeend

// Unhandled returns the signals that the process would still get if its guest were lost now. These are all since
// its copy. Without a copy, they are those that the host has not confirmed.
func (m *Machine) Unhandled() (all []Signal) {
	if !m.Protects() {
		return m.signals.list
	}
	for _, e := range m.guard.Unheard(0) {
		s := Signal{TID: e.TID, Number: uint64(e.Seq)}
		copy(s.Info[:], e.Data)
		all = append(all, s)
	}
	return all
}
