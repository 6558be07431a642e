package software

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/test/cluster"
)

// Mover moves all processes of an ordinary user on node Home, again and again.
type Mover struct {
	Cluster *cluster.Cluster
	Home    id.Node
	Nodes   []id.Node     // all nodes, Home included
	Age     time.Duration // minimum age of a process before its first move
	Between time.Duration // pause between two moves of a process
	AtOnce  int           // number of simultaneous moves
	Rand    *rand.Rand

	mu    sync.Mutex
	count Count
}

// Count has the results of the moves.
type Count struct {
	Moved     int
	Processes map[string]int // moves by program name
	Refused   map[string]int // by reason and program
	Failed    []string
	FreezeMS  []float64
}

// Counted returns a copy of the present count.
func (m *Mover) Counted() Count {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.count
	c.Processes, c.Refused = copied(c.Processes), copied(c.Refused)
	c.Failed = append([]string(nil), c.Failed...)
	c.FreezeMS = append([]float64(nil), c.FreezeMS...)
	return c
}

func copied(m map[string]int) map[string]int {
	out := map[string]int{}
	for k, v := range m {
		out[k] = v
	}
	return out
}

// Most formats a count, the largest numbers first.
func Most(m map[string]int) string {
	var keys []string
	for k := range m {
		keys = append(keys, k)
	}
	sort.Slice(keys, func(i, j int) bool {
		return m[keys[i]] > m[keys[j]] || m[keys[i]] == m[keys[j]] && keys[i] < keys[j]
	})
	for i, k := range keys {
		keys[i] = fmt.Sprintf("%d %s", m[k], k)
	}
	return strings.Join(keys, ", ")
}

// process identifies a process of a node.
type process struct {
	machine int // PID on this machine
	node    int // PID in its node
	start   uint64
	name    string
}

// processes lists the ordinary user's processes that are at home on node.
func processes(c *cluster.Cluster, node id.Node) ([]process, error) {
	init, err := c.HostPID(node, 1)
	if err != nil {
		return nil, err
	}
	space, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", init))
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir("/proc")
	if err != nil {
		return nil, err
	}
	var list []process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		// If this fails, the process has ended.
		if s, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", pid)); err != nil || s != space {
			continue
		}
		st, err := procfs.Default.Stat(pid)
		if err != nil || st.State == 'Z' {
			continue
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			continue
		}
		p := process{machine: pid, start: st.Start, name: st.Comm}
		user := false
		for line := range strings.Lines(string(status)) {
			f := strings.Fields(line)
			switch {
			case len(f) > 1 && f[0] == "Uid:":
				user = f[1] != "0"
			case len(f) > 1 && f[0] == "NSpid:":
				p.node, _ = strconv.Atoi(f[len(f)-1])
			}
		}
		if user && p.node > 1 && p.name != "mosixctl" { // mosixctl itself asks for the moves
			list = append(list, p)
		}
	}
	return list, nil
}

// About moves all processes until ctx ends. It returns an error if the test setup fails, or that of
// ctx.
func (m *Mover) About(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	room := make(chan struct{}, m.AtOnce)
	var mu sync.Mutex
	next := map[process]time.Time{} // time of the next move; zero: it is moving now
	for ctx.Err() == nil {
		list, err := processes(m.Cluster, m.Home)
		if err != nil {
			return err
		}
		for _, p := range list {
			key := p
			key.name = "" // execve changes it
			mu.Lock()
			at, seen := next[key]
			if !seen {
				at = time.Now().Add(m.Age)
				next[key] = at
			}
			due := !at.IsZero() && time.Now().After(at)
			mu.Unlock()
			if !due || ctx.Err() != nil {
				continue
			}
			select {
			case room <- struct{}{}:
			default:
				continue
			}
			mu.Lock()
			next[key] = time.Time{}
			mu.Unlock()
			to := m.Nodes[m.Rand.IntN(len(m.Nodes))]
			alone := m.Rand.IntN(2) == 0
			wg.Go(func() {
				m.move(p, to, alone)
				<-room
				mu.Lock()
				defer mu.Unlock()
				next[key] = time.Now().Add(m.Between)
			})
		}
		time.Sleep(30 * time.Millisecond)
	}
	return ctx.Err()
}

func (m *Mover) move(p process, to id.Node, alone bool) {
	target := string(to)
	if to == m.Home {
		target = api.ToHome
	}
	r, err := m.Cluster.Migrate(m.Home, cluster.User1, p.node, target, fmt.Sprint("--alone=", alone))
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.count.Processes == nil {
		m.count.Processes, m.count.Refused = map[string]int{}, map[string]int{}
	}
	switch {
	case err != nil:
		m.count.Failed = append(m.count.Failed, fmt.Sprintf("%s (%d): %v", p.name, p.node, err))
	case r.Result == api.ResultMoved:
		m.count.Moved++
		m.count.Processes[p.name]++
		m.count.FreezeMS = append(m.count.FreezeMS, r.FreezeMS)
	case r.Result == api.ResultRefused:
		for _, why := range r.Refusals {
			if !slices.Contains(already, why.What) {
				m.count.Refused[why.What+" ("+p.name+")"]++
			}
		}
	case strings.Contains(r.Error, "has ended"), strings.Contains(r.Error, "no such process"):
	default:
		m.count.Failed = append(m.count.Failed, fmt.Sprintf("%s (%d) to %s: %s", p.name, p.node, to, r.Error))
	}
}

// already lists refusals that are no obstacle: the process is already there, or is moving.
var already = []string{"already-there", "moving"}
