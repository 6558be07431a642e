// Package leftover finds the shadows, guests and keepers that an agent has left on this node. Its one
// invariant: it reads only the header of a region, which is the same in all versions.
package leftover

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"mosix/internal/procfs"
	"mosix/internal/stub"
)

// Process needs an agent to go on.
type Process struct {
	PID     int
	Version uint32 // of its region; a user can forge it in their own process
	Role    procfs.Role
}

// Find returns such processes in the order of their PIDs. It needs root's rights.
func Find() ([]Process, error) {
	pids, err := procfs.Default.PIDs()
	if err != nil {
		return nil, err
	}
	slices.Sort(pids)
	var all []Process
	for _, pid := range pids {
		h, ok := headerOf(pid)
		if !ok {
			continue
		}
		p := Process{PID: pid, Version: h.Version, Role: procfs.Default.Role(pid)}
		if isOfThisNode(p, h) {
			all = append(all, p)
		}
	}
	return all, nil
}

// headerOf reads the header of the region whose code process pid has mapped. ok is false if there is none,
// or if the process has ended.
func headerOf(pid int) (h stub.Header, ok bool) {
	maps, err := procfs.Default.Maps(pid)
	i := slices.IndexFunc(maps, func(a procfs.Area) bool {
		return a.Executable() && strings.HasPrefix(a.Name, "/memfd:"+stub.Name)
	})
	if err != nil || i < 0 {
		return h, false
	}
	f, err := os.Open(procfs.Default.MapFile(pid, maps[i].Range))
	if err != nil {
		return h, false
	}
	defer f.Close()
	err = binary.Read(io.NewSectionReader(f, stub.HeaderOff, stub.RingOff-stub.HeaderOff), binary.LittleEndian, &h)
	return h, err == nil && h.Magic == stub.Magic
}

// isOfThisNode is false for the processes of a lab on this machine, whose nodes have their own PID namespaces.
func isOfThisNode(p Process, h stub.Header) bool {
	if p.Role == procfs.Native {
		return int(h.PID) == p.PID
	}
	status, err := procfs.Default.Status(p.PID)
	return err == nil && len(status.NSPID) == 2 // this namespace, and that of the den
}

// List names the processes for people, on one line.
func List(all []Process) string {
	roles := map[procfs.Role]string{procfs.Native: "away", procfs.Guest: "a guest", procfs.Keeper: "a keeper of guests"}
	var words []string
	for _, p := range all {
		words = append(words, fmt.Sprintf("PID %d (%s)", p.PID, roles[p.Role]))
	}
	return strings.Join(words, ", ")
}
