package main

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// These are from testdata/worker.c.
const (
	pageAddress  = 0x600000000000
	pageBytes    = 56
	shareAddress = pageAddress + 32
	magic        = 0x6e69646e617473
)

type page struct {
	Magic, PID, Busy  uint64
	Tick, Share, Done float64
	Home              uint64
}

// instance is a process that has the page of a worker: the worker, its shadow, or an unfinished guest.
type instance struct {
	page
	node, process int // process is the PID on this machine
}

func (i instance) away() bool { return i.node != int(i.Home) }

// ready reports whether the worker wants a core, and does not stand still.
func (i instance) ready(now time.Time) bool {
	return i.Busy != 0 && float64(now.UnixMilli())/1e3-i.Tick < 0.5
}

type workerID struct{ home, pid int }

type worker struct {
	instance
	killed bool
}

// scheduler shares the emulated cores of each node among the workers there.
type scheduler struct {
	site
	nodeOfPID map[int]int // -1: outside of the lab
	all       map[workerID]*worker
}

// nodeOf returns the node whose init is an ancestor of process pid, or -1.
func (s *scheduler) nodeOf(pid int) int {
	if node, ok := s.nodeOfPID[pid]; ok {
		return node
	}
	st, err := procfs.Default.Stat(pid)
	if err != nil {
		return -1
	}
	s.nodeOfPID[pid] = s.nodeOf(st.PPID)
	return s.nodeOfPID[pid]
}

func newScheduler(o site) *scheduler {
	s := &scheduler{o, map[int]int{}, map[workerID]*worker{}}
	for i, n := range o.nodes {
		s.nodeOfPID[n.InitPID] = i
	}
	return s
}

// find returns the instance of each worker that has run last.
func (s *scheduler) find() (map[workerID]instance, error) {
	pids, err := procfs.Default.PIDs()
	slices.Sort(pids)
	maps.DeleteFunc(s.nodeOfPID, func(pid, _ int) bool {
		_, lives := slices.BinarySearch(pids, pid)
		return !lives
	})
	found, b := map[workerID]instance{}, make([]byte, pageBytes)
	for _, pid := range pids {
		i := instance{node: s.nodeOf(pid), process: pid}
		if i.node < 0 {
			continue
		}
		if _, err := kern.ReadVM(pid, b, mem.Range{Start: pageAddress, End: pageAddress + pageBytes}); err != nil {
			continue // it is no worker
		}
		if _, err := binary.Decode(b, binary.LittleEndian, &i.page); err != nil || i.Magic != magic {
			continue
		}
		key := workerID{int(i.Home), int(i.PID)}
		if i.Tick > found[key].Tick || i.Tick == found[key].Tick && i.away() {
			found[key] = i
		}
	}
	return found, err
}

// schedule records the progress of the workers, and gives them their shares.
func (s *scheduler) schedule(now time.Time) error {
	found, err := s.find()
	ready := make([]float64, len(s.nodes))
	for key, i := range found {
		s.record(key, i)
		if i.ready(now) {
			ready[i.node]++
		}
	}
	for _, i := range found {
		share := min(1, s.coresOf(i.node)/max(ready[i.node], 1))
		if i.ready(now) && share != i.Share {
			b := binary.LittleEndian.AppendUint64(nil, math.Float64bits(share))
			_, _ = kern.WriteVM(i.process, b, mem.Range{Start: shareAddress, End: shareAddress + 8}) // it may have just moved
		}
	}
	for key, w := range s.all {
		if _, ok := found[key]; !ok && !w.killed { // no worker ends by itself
			st, err := procfs.FS{Root: s.path(key.home, "/proc")}.Stat(key.pid)
			w.killed = err != nil || st.State == 'Z'
		}
	}
	return err
}

func (s *scheduler) record(key workerID, i instance) {
	if s.all[key] == nil {
		s.all[key] = &worker{}
	}
	s.all[key].instance = i
}
