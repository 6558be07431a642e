package home

import (
	"cmp"
	"fmt"
	"time"

	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
	"mosix/node/ferry"
	"mosix/node/history"
)

func (a *away) stay() history.Stay { return history.Stay{Process: a.r.id, UID: a.uid, Host: a.where} }

// workMeter turns the totals that a host reports into differences. kin.mu guards it.
type workMeter struct {
	at     time.Time // of the last report; zero: the first report only sets total
	total  uint64    // CPU time on other nodes, ns
	system uint64    // the kernel's part of total
	talk   float64   // see history.Work
}

func (a *away) noteTalk(talk float64) {
	a.h.kin.mu.Lock()
	defer a.h.kin.mu.Unlock()
	a.work.talk = talk
}

// worked passes on the work since the last report. used is the process's total usage on other nodes.
// Any lock but kin.mu may be held.
func (a *away) worked(used image.Usage) {
	const mostCPUs = 4096 // a host may report any value
	m := &a.work
	a.h.kin.mu.Lock()
	since, cpu, talk := m.at, used.Run-min(m.total, used.Run), m.talk
	system := used.Sys - min(m.system, used.Sys)
	m.system += system
	m.at, m.total = time.Now(), max(m.total, used.Run)
	a.h.kin.mu.Unlock()
	if span := time.Since(since); !since.IsZero() {
		work := time.Duration(min(cpu, mostCPUs*uint64(span)))
		a.h.Watcher.Worked(a.stay(), history.Work{Span: span, CPU: work, Talk: talk})
		a.h.book.worked(a.r.id, work, time.Duration(min(system, uint64(work))), span)
	}
}

// noteDeath records the wait status of a guest. A SIGKILL for the process hits the shadow first. So
// if the shadow lives, the signal came from the host. At the process's own RLIMIT_CPU, home would have
// sent it too.
func (a *away) noteDeath(status int) {
	e := history.Ending{Known: true, Status: status}
	if status == abi.SIGKILL && IsAlive(a.r.id) && !a.nearCPULimit() {
		e.Lost = fmt.Sprintf("%s killed it, for example for lack of memory or at a limit", a.where)
	}
	if a.exit.CompareAndSwap(nil, &e) && e.Lost != "" {
		a.shadow().TellUser(fmt.Sprintf("mosix: process %d is lost, because it had no copy: %s", a.r.id.PID, e.Lost))
	}
}

// reportEnd tells the Watcher that the process has ended.
func (a *away) reportEnd() {
	a.mu.Lock()
	cpu := a.cpu
	a.mu.Unlock()
	a.h.Watcher.Ended(a.stay(), *cmp.Or(a.exit.Load(), &history.Ending{}), cpu)
}

// callOf returns api.Move.Call for a homecoming.
func (a *away) callOf(o ferry.Offer) string {
	const most = 100 // a host may send any text
	if what := a.calledFor.Load(); what != nil && o.Call == "" && o.Cause == api.CauseComeHome {
		return fmt.Sprintf("a change that keeps it from running elsewhere (%s)", *what)
	}
	return o.Call[:min(len(o.Call), most)]
}

// reasonOf returns api.Move.Reason for a homecoming.
func reasonOf(o ferry.Offer) string {
	const most = 300 // a host may send any text
	return o.Reason[:min(len(o.Reason), most)]
}

// Watcher learns what the processes of a Home do. Its methods must not call the Home.
type Watcher interface {
	// Left and Returned enclose each stay on a host.
	Left(s history.Stay, command string)
	Returned(history.Stay)
	Worked(history.Stay, history.Work)
	// Moved reports each entry of Home.Moves.
	Moved(p id.Process, uid uint32, m api.Move)
	// Noted reports a change of place that is no move, as a sentence.
	Noted(p id.Process, text string)
	// Ended comes before Returned if the process has ended while it was away. cpu is its total CPU time.
	Ended(s history.Stay, e history.Ending, cpu time.Duration)
}
