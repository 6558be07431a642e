package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"mosix/internal/abi"
	"mosix/internal/keeper"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/region"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/node/home"
	"mosix/node/host"
)

// adopter finds the processes that an earlier agent has left.
type adopter struct {
	*base
	home *home.Home
	host *host.Host
	code *stub.Code
}

// adoptTime limits the wait for one process, so that it does not delay the adoption of the others.
const adoptTime = 10 * time.Second

// adopt takes charge of the shadows and guests that an earlier agent of this node has left, and
// undoes moves that were not committed. The regions in the processes are the only journal.
func (a *adopter) adopt() error {
	if err := refuseOtherRegions(a.conf.RunDir); err != nil {
		return err
	}
	pids, err := procfs.Default.PIDs()
	if err != nil {
		return err
	}
	found := map[procfs.Role][]region.Found{}
	for _, pid := range pids {
		if pid == os.Getpid() {
			continue
		}
		g, err := findRegion(pid, a.code)
		if err != nil && isOwnChild(pid) {
			continue
		}
		if err != nil {
			a.log.Error("cannot read the region of a process: leaving the process alone", "pid", pid, "err", err)
			a.host.AddStray(pid) // the process may be a guest
			continue
		}
		if g == nil {
			a.endUnfinishedKeeper(pid)
			continue
		}
		// The state in a region does not tell the role: a user can write anything into the region of
		// their own process, but harms only that process.
		role := procfs.Default.Role(pid)
		st, err := procfs.Default.Status(pid)
		if err != nil {
			g.Close() // the process has ended
			continue
		}
		found[role] = append(found[role], region.Found{PID: pid, UID: st.UID.Real, Region: g})
	}
	for _, k := range found[procfs.Keeper] {
		if err := a.host.Adopt(k, found[procfs.Guest]); err != nil && !tracer.IsKilled(k.PID) {
			a.host.AddStray(k.PID)
			a.log.Error("cannot adopt a keeper of an earlier agent", "pid", k.PID, "err", err)
		}
	}
	home.Agree(found[procfs.Native])
	for _, f := range found[procfs.Native] {
		state := f.Header().State
		if err := a.adoptNative(f); err != nil && !errors.Is(err, tracer.ErrGone) && !tracer.IsKilled(f.PID) {
			a.log.Error("cannot adopt a process of an earlier agent", "pid", f.PID, "state", state, "err", err)
		}
	}
	a.host.SweepCgroups()
	a.home.SweepCopies()
	return nil
}

// endUnfinishedKeeper kills process pid, which has no region, if it is a keeper without guests. An agent
// leaves such a keeper if it dies before it has set PTRACE_O_EXITKILL.
func (a *adopter) endUnfinishedKeeper(pid int) {
	exe, err := procfs.Default.Link(pid, "exe")
	if err != nil || exe != keeper.Exe {
		return
	}
	if procfs.Default.Role(pid) != procfs.Keeper || isOwnChild(pid) {
		return
	}
	guests, err := procfs.Default.Children(pid, pid)
	if err != nil || len(guests) > 0 {
		return
	}
	a.log.Info("ending a keeper that an earlier agent has started but not set up", "pid", pid)
	_ = kern.Kill(pid, abi.SIGKILL) // an error means that it has ended
}

// adoptNative takes charge of a process whose home is this node.
func (a *adopter) adoptNative(f region.Found) error {
	if state := f.Header().State; state == stub.StateKeeper || state == stub.StateGuest {
		return errors.New("its region says that it is a guest or a keeper, but it is not in the user namespace of a den")
	}
	done := make(chan error, 1)
	go func() { done <- a.home.Adopt(f) }()
	select {
	case err := <-done:
		return err
	case <-time.After(adoptTime): // a user can create a process that does not stop
		return fmt.Errorf("it could not be stopped within %v; it will be adopted when it stops", adoptTime)
	}
}

// isOwnChild reports whether process pid is a child of this agent, or has ended. Until a new child
// calls execve, it shares the agent's memory, in which the regions of other processes are mapped.
func isOwnChild(pid int) bool {
	st, err := procfs.Default.Stat(pid)
	return err != nil || st.PPID == os.Getpid() || tracer.IsKilled(pid) // while it is reaped, its PPID is 0
}

// findRegion opens the region of a process, if it has one.
func findRegion(pid int, code *stub.Code) (g *region.Region, err error) {
	for range 3 {
		if g, err = lookForRegion(pid, code); !errors.Is(err, fs.ErrNotExist) {
			break // ErrNotExist: the process has ended or called execve since its maps were read
		}
	}
	return g, err
}

func lookForRegion(pid int, code *stub.Code) (*region.Region, error) {
	maps, err := procfs.Default.Maps(pid)
	i := slices.IndexFunc(maps, func(a procfs.Area) bool { return strings.HasPrefix(a.Name, "/memfd:"+stub.Name) })
	if err != nil || i < 0 {
		return nil, nil
	}
	f, err := os.OpenFile(procfs.Default.MapFile(pid, maps[i].Range), os.O_RDWR, 0)
	if err != nil {
		return nil, fmt.Errorf("open the region: %w", err)
	}
	g, err := region.Attach(f, code)
	if err != nil {
		f.Close()
		return nil, err
	}
	if at := maps[i].Start; at != g.Base {
		g.Close()
		return nil, fmt.Errorf("the region is mapped at %#x, but its header says %#x", uint64(at), uint64(g.Base))
	}
	return g, nil
}
