package save

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
)

// addThreads fills in p.Threads. It refuses a thread that has called unshare(2) for its directory or its descriptors.
func (m *member) addThreads(p *checkpoint.Process) error {
	const getSpeculation, perThread, disabled = 52, 1, 4 | 8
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
		out, err := t.Batch([]stub.Call{tracer.NewCall(abi.SysPrctl, getSpeculation, 0), tracer.NewCall(abi.SysPrctl, getSpeculation, 1),
			tracer.NewCall(abi.SysPrctl, syscall.PR_GET_PDEATHSIG, at), tracer.NewCall(syscall.SYS_GET_MEMPOLICY, at+4, at+8, 65)})
		if err != nil {
			return err
		} else if out[2] < 0 {
			return fmt.Errorf("PR_GET_PDEATHSIG of thread %d: %w", t.TID, kern.Errno(-out[2]))
		}
		priority := kern.PriorityOf(t.TID)
		th := checkpoint.Thread{Nice: priority.Nice, Policy: priority.Policy, IO: priority.IO, DeathSignal: binary.LittleEndian.Uint32(m.P.Region.Scratch())}
		if b := m.P.Region.Scratch(); out[3] == 0 { // it fails without NUMA
			th.MemoryPolicy, th.Nodes = binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint64(b[8:])
		}
		for i := range th.Speculation {
			if out[i] > 0 && out[i]&perThread != 0 {
				th.Speculation[i] = uint32(out[i] & disabled)
			}
		}
		p.Threads = append(p.Threads, th)
	}
	return nil
}
