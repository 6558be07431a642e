package workloads

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/test/cluster"
)

// between is the pause between two moves.
const between = 300 * time.Millisecond

// Limits for the repeated requests of one move. A refusal ends when the program has finished a step
// or another move has ended. A failure needs bad luck each time.
const mostRefusals, mostFailures = 100, 5

// together is the flag of mosixctl migrate with which a family moves as a whole.
const together = "--protect=off"

// Mover moves processes of one home, as their ordinary user, and counts the results.
type Mover struct {
	Cluster *cluster.Cluster
	Home    id.Node
	Others  []id.Node

	mu    sync.Mutex
	Count Count
}

// Count has the results of the moves.
type Count struct {
	Moved, Refused, CameHome int // CameHome: already at home when asked to go there
	FreezeMS                 []float64
	Failed                   []string // errors of the moves that were repeated
}

// Counted returns a copy of the present count.
func (m *Mover) Counted() Count {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.Count
}

// move moves the process to the node to. It returns false if the process was already there. It
// repeats its request only if the answer says that a later one may succeed, and counts each.
func (m *Mover) move(w Workload, pid int, to id.Node) (bool, error) {
	target := string(to)
	if to == m.Home {
		target = api.ToHome
	}
	var flags []string
	if w.Name == "family" {
		flags = append(flags, together)
	}
	for refusals, failures := 0, 0; ; {
		r, err := m.Cluster.Migrate(m.Home, cluster.User1, pid, target, flags...)
		if err != nil {
			return false, err
		}
		switch r.Result {
		case api.ResultMoved:
			if r.PID != id.HomePID(pid) || r.Home != m.Home || r.To != to {
				return false, fmt.Errorf("asked to move process %d of %s to %s, but mosixctl reports process %d of %s to %s", pid, m.Home, to, r.PID, r.Home, r.To)
			}
			m.mu.Lock()
			m.Count.Moved++
			m.Count.FreezeMS = append(m.Count.FreezeMS, r.FreezeMS)
			m.mu.Unlock()
			return true, nil
		case api.ResultRefused:
			m.mu.Lock()
			m.Count.Refused++
			m.mu.Unlock()
			if p, err := m.Cluster.Process(m.Home, pid); err == nil && p.Where == to && to == m.Home {
				m.mu.Lock()
				m.Count.CameHome++
				m.mu.Unlock()
				return false, nil
			}
			// A process that is already moving, or has just left that node, may move later. A user
			// would repeat the command, too.
			passes := len(r.Refusals) == 1 && (r.Refusals[0].What == "moving" || r.Refusals[0].What == "still-here")
			if refusals++; !w.MayRefuse && !passes || refusals == mostRefusals {
				return false, fmt.Errorf("the move to %s was refused %d times: %v", to, refusals, r.Refusals)
			}
			time.Sleep(50 * time.Millisecond)
		default:
			if failures++; !strings.HasSuffix(r.Error, "try again later") || failures == mostFailures {
				return false, fmt.Errorf("the move to %s has failed %d times: %s", to, failures, r.Error)
			}
			m.mu.Lock()
			m.Count.Failed = append(m.Count.Failed, w.Name+": "+r.Error)
			m.mu.Unlock()
			time.Sleep(50 * time.Millisecond)
		}
	}
}

// Once moves the process to another node and lets it work there.
func (m *Mover) Once(w Workload) func(pid int) error {
	return func(pid int) error {
		time.Sleep(between / 3)
		if _, err := m.move(w, pid, m.Others[0]); err != nil {
			return err
		}
		time.Sleep(between)
		p, err := m.Cluster.Process(m.Home, pid)
		if err != nil {
			return err
		}
		if p.Epoch >= 2 || p.State == api.ProcessMoving {
			return nil // it came home for a call that needs home, or is moving
		}
		if p.Where != m.Others[0] || p.State != api.ProcessAway || p.Epoch != 1 {
			return fmt.Errorf("after a move to %s mosixctl ps shows it as %s at %s, epoch %d", m.Others[0], p.State, p.Where, p.Epoch)
		}
		return nil
	}
}

// comesHome reports whether w makes calls for which it may come home. Its present place then proves
// nothing.
func (w Workload) comesHome() bool {
	switch w.Name {
	case "comehome", "maps", "goruntime", "shell", "ends-thread", "ends-main":
		return true
	}
	return false
}

// RoundTrip moves the process to another node and home again.
func (m *Mover) RoundTrip(w Workload) func(pid int) error {
	return func(pid int) error {
		time.Sleep(between / 3)
		for _, to := range []id.Node{m.Others[0], m.Home} {
			if _, err := m.move(w, pid, to); err != nil {
				return err
			}
			time.Sleep(between)
		}
		return nil
	}
}

// Again moves the process between all nodes in turn, until the given number of moves was committed.
// It pauses for 300 ms after each move.
func (m *Mover) Again(w Workload, moves int) func(pid int) error {
	return func(pid int) error {
		time.Sleep(between / 3)
		round := append(append([]id.Node{}, m.Others...), m.Home)
		for done, i := 0, 0; done < moves; i++ {
			moved, err := m.move(w, pid, round[i%len(round)])
			if err != nil {
				return fmt.Errorf("move %d of %d: %w", done+1, moves, err)
			}
			if moved {
				done++
			}
			time.Sleep(between)
		}
		return nil
	}
}

// Storm stops and continues the processes of a run on this machine, for the time d. A move does
// this too, so Storm shows the effect of the stops alone.
func Storm(group func() int, d time.Duration) func(pid int) error {
	return func(int) error {
		for began := time.Now(); time.Since(began) < d; {
			if err := syscall.Kill(-group(), syscall.SIGSTOP); err != nil {
				return err
			}
			time.Sleep(3 * time.Millisecond)
			if err := syscall.Kill(-group(), syscall.SIGCONT); err != nil {
				return err
			}
			time.Sleep(15 * time.Millisecond)
		}
		return nil
	}
}
