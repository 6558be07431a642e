package records

import (
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
)

// This file tells what each move to a host was worth: the saving of the stay that the move began.

// mostStays is the number of moves whose saving is kept.
const mostStays = 1000

// moveKey identifies a move to a host.
type moveKey struct {
	pid         id.HomePID
	epoch       id.Epoch
	endedUnixMS int64
}

func moveKeyOf(m api.Move) moveKey { return moveKey{m.PID, m.Epoch, m.EndedUnixMS} }

// stay is the time that a process spends on one host. Its gain is final when the process has left.
type stay struct {
	moveKey
	*borrower
}

// departed links the move m to the stay of p that it has begun, if any.
func (e *earnings) departed(p id.Process, m api.Move) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if b := e.away[p]; b != nil && m.Result == api.ResultMoved && m.To == b.host {
		e.stays = append(e.stays[max(len(e.stays)+1-mostStays, 0):], stay{moveKeyOf(m), b})
	}
}

// WithSavings sets SavedSeconds in each move that began a known stay, and returns ms.
func (e *earnings) WithSavings(ms []control.Move) []control.Move {
	e.mu.Lock()
	defer e.mu.Unlock()
	saved := make(map[moveKey]float64, len(e.stays))
	for _, s := range e.stays {
		saved[s.moveKey] = s.gain.SavedSeconds
	}
	for i := range ms {
		if seconds, ok := saved[moveKeyOf(ms[i].Move)]; ok {
			ms[i].SavedSeconds = &seconds
		}
	}
	return ms
}
