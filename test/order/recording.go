package order

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"mosix/homeproxy"
	"mosix/internal/id"
)

// Recording checks the events that real agents have written: see ferry.Env.Recorder.
type Recording struct {
	Events   int
	Broken   []string // the first broken law of each machine, with its last events
	machines []*recorded
}

type recorded struct {
	Checker
	name   string // home/PID/start/epoch and end
	last   []homeproxy.Event
	broken bool
}

const eventsShown = 30

func (m *recorded) String() string {
	return fmt.Sprintf("%s {what thread number value}: %v\n", m.name, m.last)
}

// Read takes the events of one node. It ignores a line that is still being written.
func (r *Recording) Read(from io.Reader) {
	byName := map[string]*recorded{}
	for lines := bufio.NewReader(from); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			return
		}
		words := strings.Fields(line)
		if len(words) != 6 || States[words[1]] == nil {
			r.Broken = append(r.Broken, fmt.Sprintf("%q is no event", line))
			return
		}
		name := words[0] + " " + words[1]
		if byName[name] == nil {
			byName[name] = &recorded{Checker: Checker{End: words[1]}, name: name}
			r.machines = append(r.machines, byName[name])
		}
		number := func(i int) int64 {
			n, _ := strconv.ParseInt(words[i], 10, 64) // an agent writes only numbers there
			return n
		}
		m, e := byName[name], homeproxy.Event{What: words[2], TID: id.HomePID(number(3)), Seq: id.Seq(number(4)), N: number(5)}
		r.Events, m.last = r.Events+1, append(m.last[max(0, len(m.last)-eventsShown+1):], e)
		if v := m.Check(e); v != nil && !m.broken {
			r.Broken, m.broken = append(r.Broken, fmt.Sprintf("%v\n%v", v, m)), true
		}
	}
}

// Last returns the last events of both machines, for the latest stays whose names begin with prefix.
func (r *Recording) Last(prefix string) (text string) {
	const stays = 2
	shown := 0
	for _, home := range slices.Backward(r.machines) {
		if stay, ok := strings.CutSuffix(home.name, "home"); ok && strings.HasPrefix(stay, prefix) && shown < stays {
			shown++
			for _, m := range r.machines {
				if strings.HasPrefix(m.name, stay) {
					text += m.String()
				}
			}
		}
	}
	return text
}
