package home

import (
	"sync"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/node/api"
)

// Stay names a process that is away, and its host.
type Stay struct {
	Process id.Process
	UID     uint32
	Host    id.Node
}

// Work is what a guest has done since the previous report of its host.
type Work struct {
	Span, CPU time.Duration
	Talk      float64 // seconds of waiting for home per CPU second
}

func (a *away) stay() Stay { return Stay{Process: a.r.id, UID: a.uid, Host: a.where} }

// workMeter turns the totals that a host reports into differences.
type workMeter struct {
	mu    sync.Mutex
	at    time.Time // of the last report; zero: the first report only sets total
	total uint64    // CPU time on other nodes, ns
	talk  float64   // see Work
}

func (m *workMeter) noteTalk(talk float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.talk = talk
}

// worked passes on the work since the last report. used is the process's total usage on other nodes.
// Any lock of the Home may be held.
func (a *away) worked(used image.Usage) {
	const mostCPUs = 4096 // a host may report any value
	m := &a.work
	m.mu.Lock()
	since, cpu, talk := m.at, used.Run-min(m.total, used.Run), m.talk
	m.at, m.total = time.Now(), max(m.total, used.Run)
	m.mu.Unlock()
	if span := time.Since(since); !since.IsZero() {
		a.h.Watcher.Worked(a.stay(), Work{Span: span, CPU: time.Duration(min(cpu, mostCPUs*uint64(span))), Talk: talk})
	}
}

// Watcher learns what the processes of a Home do. Its methods must not call the Home.
type Watcher interface {
	// Left and Returned enclose each stay on a host.
	Left(Stay)
	Returned(Stay)
	Worked(Stay, Work)
	// Moved reports each entry of Home.Moves.
	Moved(p id.Process, uid uint32, m api.Move)
}

type unwatched struct{}

func (unwatched) Left(Stay)                          {}
func (unwatched) Returned(Stay)                      {}
func (unwatched) Worked(Stay, Work)                  {}
func (unwatched) Moved(id.Process, uint32, api.Move) {}
