package stay

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
)

const (
	second = time.Second
	short  = 10 * second
	long   = 60 * second
	start  = 1000 * second
	mib    = 1 << 20
)

var (
	a       = id.Process{Home: "n1", PID: 1}
	b       = id.Process{Home: "n1", PID: 2}
	errLink = errors.New("link")
)

// script collects the names of tasks, and the answers.
type script struct {
	t       *testing.T
	now     Time
	tasks   []string
	answers map[Order]Answer
}

func newScript(t *testing.T) script { return script{t: t, now: start, answers: map[Order]Answer{}} }

func (s *script) answered(x Answer) {
	if _, twice := s.answers[x.Order]; twice {
		s.t.Errorf("order %d has a second answer", x.Order)
	}
	s.answers[x.Order] = x
}

func (s *script) did(typeName string) {
	s.tasks = append(s.tasks, strings.TrimPrefix(typeName, "stay."))
}

// saw checks the tasks since its last call.
func (s *script) saw(want string) {
	s.t.Helper()
	equal(s.t, strings.Join(s.tasks, " "), want)
	s.tasks = nil
}

func (s *script) got(o Order, want error) Answer {
	s.t.Helper()
	x, ok := s.answers[o]
	if !ok || fmt.Sprint(x.Err) != fmt.Sprint(want) {
		s.t.Fatalf("order %d: answered %t with %v, want %v", o, ok, x.Err, want)
	}
	return x
}

func (s *script) waits(o Order) {
	s.t.Helper()
	if x, ok := s.answers[o]; ok {
		s.t.Fatalf("order %d does not wait: %+v", o, x)
	}
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

// homeScript drives a Home. It handles Wake, Examine and Record itself. It has no regular Tick, so a missing Wake shows.
type homeScript struct {
	script
	m       *Home
	facts   Examined
	alarms  map[id.Process]Time
	records map[id.Process]Record
}

func atHome(t *testing.T) *homeScript {
	return &homeScript{script: newScript(t), m: NewHome("n1", Leases{short, long}), alarms: map[id.Process]Time{}, records: map[id.Process]Record{}}
}

func (s *homeScript) try(p id.Process, e HomeEvent) error {
	s.t.Helper()
	actions, err := s.m.Step(p, e, s.now)
	var doubtful []id.Process
	for _, action := range actions {
		switch x := action.Task.(type) {
		case Answer:
			s.answered(x)
		case Wake:
			s.alarms[action.Process] = x.At
		case Record:
			s.records[action.Process] = x
		case Examine:
			doubtful = append(doubtful, action.Process)
		case Close:
			delete(s.alarms, action.Process)
		default:
			s.did(fmt.Sprintf("%T", x))
		}
	}
	for _, p := range doubtful {
		s.on(p, s.facts)
	}
	return err
}

func (s *homeScript) on(p id.Process, events ...HomeEvent) {
	s.t.Helper()
	for _, e := range events {
		if err := s.try(p, e); err != nil {
			s.t.Fatalf("%T: %v", e, err)
		}
	}
}

func (s *homeScript) pass(d time.Duration) {
	s.t.Helper()
	end := s.now + d
	for len(s.alarms) > 0 {
		s.now = slices.Min(slices.Collect(maps.Values(s.alarms)))
		if s.now > end {
			break
		}
		for _, p := range []id.Process{a, b} {
			if s.alarms[p] == s.now {
				delete(s.alarms, p)
				s.on(p, Tick{})
			}
		}
	}
	s.now = end
}

func (s *homeScript) view(p id.Process) View { return s.m.View(p, s.now) }

func (s *homeScript) is(p id.Process, want Phase) {
	s.t.Helper()
	equal(s.t, s.view(p).Phase, want)
}

// leave brings processes into the phase Unconfirmed.
func (s *homeScript) leave(park Park, all ...id.Process) {
	park.Host, park.Epoch = "n2", 1
	for _, p := range all {
		order := 100 + Order(p.PID)
		s.on(p, Reserve{Order: order, For: ToLeave}, park, Commit{}, Release{order})
	}
}

// settle brings processes into the phase Away. The number of each connection is the PID.
func (s *homeScript) settle(park Park, all ...id.Process) {
	s.leave(park, all...)
	for _, p := range all {
		c := Conn(p.PID)
		s.on(p, attachOn(c), Connect{Conn: c}, FreeingBegan{}, FreeingEnded{})
	}
	s.tasks = nil
}

func attachOn(c Conn) Attach { return Attach{Conn: c, Host: "n2", Epoch: 1} }

func offer(o Order, others ...id.Process) Offer {
	return Offer{Order: o, Host: "n2", Epoch: 2, Others: others}
}

// hostScript drives a Host. Guest 1 is the process a, and guest 2 is b.
type hostScript struct {
	script
	m     *Host
	alarm Time // of guest 1
	sent  SendHome
}

func onHost(t *testing.T, protected bool) *hostScript {
	s := &hostScript{script: newScript(t), m: NewHost(Leases{short, long})}
	s.arrive(1, Arrive{Process: a, Protected: protected})
	return s
}

func (s *hostScript) arrive(g Guest, e Arrive) {
	e.LeaseEnd = s.now + short
	s.on(g, e, BeginAttach{}, Leased{End: s.now + long}, Attached{})
	s.saw("SetLease Use")
}

func (s *hostScript) try(g Guest, e HostEvent) error {
	actions, err := s.m.Step(g, e, s.now)
	for _, action := range actions {
		switch x := action.Task.(type) {
		case Answer:
			s.answered(x)
		case Wake:
			s.alarm = x.At
		case SendHome:
			s.sent = x
			s.did("SendHome")
		default:
			s.did(fmt.Sprintf("%T", x))
		}
	}
	return err
}

func (s *hostScript) on(g Guest, events ...HostEvent) {
	s.t.Helper()
	for _, e := range events {
		if err := s.try(g, e); err != nil {
			s.t.Fatalf("%T: %v", e, err)
		}
	}
}

func (s *hostScript) pass(d time.Duration) {
	end := s.now + d
	for s.alarm > s.now && s.alarm <= end {
		s.now = s.alarm
		s.on(1, Tick{})
	}
	s.now = end
}
