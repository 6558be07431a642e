package save

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"syscall"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/migrator/checkpoint"
)

// addThreads fills in p.Threads. It refuses a thread that has called unshare(2) for its directory or its descriptors.
func (m *member) addThreads(p *checkpoint.Process) error {
	at := uint64(m.P.Region.Addr(stub.ScratchOff))
	for _, t := range m.P.Held() {
		directories, err := kern.SameDirectories(m.P.PID, t.TID)
		descriptors, err2 := kern.SameDescriptors(m.P.PID, t.TID)
		if err := cmp.Or(err, err2); err != nil {
			return err
		} else if !directories || !descriptors {
			return refuse(image.Refusal{What: Container, Why: "A thread has a working directory, a umask or descriptors of its own, which a restart cannot make again.",
				Evidence: fmt.Sprintf("thread %d of process %d", t.TID, m.P.PID)})
		}
		priority := kern.PriorityOf(t.TID)
		th := checkpoint.Thread{Nice: priority.Nice, Policy: priority.Policy, IO: priority.IO}
		ret, err := t.Call(syscall.SYS_GET_MEMPOLICY, at, at+8, 65)
		if b := m.P.Region.Scratch(); ret == 0 { // it fails without NUMA
			th.MemoryPolicy, th.Nodes = binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint64(b[8:])
		}
		if err := cmp.Or(err, th.Ask(t)); err != nil {
			return err
		}
		p.Threads = append(p.Threads, th)
	}
	return nil
}
