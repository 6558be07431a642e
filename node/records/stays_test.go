package records

import (
	"testing"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/gains"
	"mosix/node/history"
)

// A move to a host gets the saving of its own stay, also after the process has moved on.
func TestSavingsOfMoves(t *testing.T) {
	t.Parallel()
	e := earnings{home: gains.Home{CPUs: 1}, away: map[id.Process]*borrower{}}
	p := id.Process{Home: "n1", PID: 5}
	var ms []control.Move
	move := func(to id.Node, result string) {
		m := api.Move{PID: p.PID, Home: p.Home, To: to, Result: result, EndedUnixMS: int64(len(ms))}
		e.departed(p, m)
		ms = append(ms, control.Move{Move: m})
	}
	for _, lost := range []float64{2, 7} {
		e.left(history.Stay{Process: p, Host: "n2"})
		move("n2", api.ResultMoved)
		move("n2", api.ResultFailed)
		e.wasted(p, lost)
		move("n1", api.ResultMoved)
		e.returned(p)
	}
	want := map[int]float64{0: -2, 3: -7}
	for i, m := range e.WithSavings(ms) {
		if seconds, has := want[i]; has != (m.SavedSeconds != nil) || has && *m.SavedSeconds != seconds {
			t.Errorf("move %d has the saving %v, want %v", i, m.SavedSeconds, want)
		}
	}
	e.left(history.Stay{Process: p, Host: "n2"})
	for range mostStays {
		move("n2", api.ResultMoved)
	}
	if len(e.stays) != mostStays {
		t.Errorf("%d stays are kept", len(e.stays))
	}
}
