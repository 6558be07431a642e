package save

import (
	"cmp"
	"fmt"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/keeper"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
)

// The kernel does not show whether a thread is in a Landlock domain. But such a thread may not inspect a
// process outside of its domain. So each thread calls get_robust_list for a witness: an unconfined process
// with the thread's IDs.

// witnesses has the witnesses of one job, by UID and GID.
type witnesses struct {
	*saver
	pids map[[2]uint32]int
	ends []func()
}

// of returns the PID by which a thread of the job with the rights r knows its witness.
func (w *witnesses) of(r *checkpoint.Rights) (uint64, error) {
	key := [2]uint32{r.UID.Real, r.GID.Real}
	if w.pids[key] == 0 {
		pid, err := w.find(key[0], key[1])
		if err != nil {
			return 0, fmt.Errorf("start the process that tests for Landlock: %w", err)
		}
		w.pids[key] = procfs.Default.Inner(pid)
	}
	return uint64(w.pids[key]), nil
}

// find starts a witness. The agent cannot do so in another user namespace, which is that of a restart or of the client.
func (w *witnesses) find(uid, gid uint32) (int, error) {
	own, err := procfs.Default.SelfNamespaces()
	if err != nil || w.site.first.ns.User != own.User {
		return cmp.Or(w.site.parent, w.Client), err
	}
	program, _, err := keeper.Parent(w.Code)
	if err != nil {
		return 0, err
	}
	defer program.Close()
	pid, end, err := kern.StartHeld(program, w.roots[0], uid, gid)
	if err == nil {
		w.ends = append(w.ends, end)
	}
	return pid, err
}

func (w *witnesses) close() {
	for _, end := range w.ends {
		end()
	}
}

// addRights adds the rights of each thread of m to job, and refuses a thread in a Landlock domain.
func (w *witnesses) addRights(job *checkpoint.Job, p *checkpoint.Process, m *member) error {
	const getMDWE = 66
	at := uint64(m.P.Region.Addr(stub.ScratchOff))
	for _, t := range m.P.Held() {
		r, err := checkpoint.RightsOf(t.TID)
		if err != nil {
			return err
		}
		witness, err := w.of(&r)
		if err != nil {
			return err
		}
		out, err := t.Batch([]stub.Call{tracer.NewCall(syscall.SYS_GET_ROBUST_LIST, witness, at, at+8), tracer.NewCall(abi.SysPrctl, syscall.PR_GET_SECUREBITS),
			tracer.NewCall(abi.SysPrctl, syscall.PR_GET_DUMPABLE), tracer.NewCall(abi.SysPrctl, getMDWE)})
		switch {
		case err != nil:
			return err
		case out[0] == -int64(syscall.EPERM):
			return refuse(image.Refusal{What: Container, Why: "Landlock or another security module confines it, which a restart would not do.",
				Evidence: fmt.Sprintf("thread %d of process %d", t.TID, m.P.PID)})
		case min(out[0], out[1], out[2]) < 0:
			return fmt.Errorf("read the rights of thread %d: %w", t.TID, kern.Errno(-min(out[0], out[1], out[2])))
		}
		r.Securebits, r.Filters = uint32(out[1]), max(0, r.Filters-w.site.machine.rights.Filters)
		p.Rights, p.Undumpable, p.MDWE = append(p.Rights, job.AddRights(r)), out[2] != 1, uint32(max(0, out[3])) // EINVAL before Linux 6.3
	}
	return nil
}
