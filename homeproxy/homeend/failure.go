package homeend

import (
	"mosix/homeproxy/ledger"
	"mosix/internal/abi"
)

// A held write can still fail. The program has gone on as if it had succeeded, and may be about to remove its
// input. So its next effect must be a call that returns the error. Otherwise the process ends at the failed write.

// failedStatus is the wait status of such a process.
const failedStatus = 1 << 8

// checkFailure ends the process if a held write has failed, and no call can return the error first.
func (m *Machine) checkFailure() {
	g := m.guard
	if g == nil || g.failed || g.writer != nil || !m.process.HasLateError() {
		return
	}
	_, exits := g.Exit()
	leaves := m.Protects() && (g.hurried > 0 || m.taking) // no ledger sees its calls at home
	e, due := g.Due()
	passes := due && e.Nr != abi.SysLseek && !(isWrite(e.Nr) && m.process.ReturnsLateError(e.Nr, [6]uint64{uint64(e.FD)}))
	if exits || leaves || passes {
		m.fail()
	}
}

// fail ends the process without its held calls.
func (m *Machine) fail() {
	g := m.guard
	if _, exits := g.Exit(); !exits {
		m.record(ledger.Entry{Kind: ledger.Exits, N: failedStatus})
	}
	status, _ := g.Exit()
	g.failed, m.again = true, true
	m.process.Fail(status)
}
