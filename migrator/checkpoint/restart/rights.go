package restart

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/image"
	"mosix/internal/stub"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
)

const (
	capSetPCap, capSysAdmin, capSysTime = 8, 21, 25

	keepCaps    = 1 << 4     // SECBIT_KEEP_CAPS
	secureLocks = 0xaaaaaaaa // each of these securebits locks the one below it
)

// grant decides which rights the threads of a job get: the saved ones, within those of this process.
type grant struct {
	job  *checkpoint.Job
	own  checkpoint.Rights
	mine bool // Options.MyRights
}

func newGrant(job *checkpoint.Job, o Options) (*grant, error) {
	own, err := checkpoint.RightsOf(os.Getpid())
	if err != nil {
		return nil, err
	}
	bits, _, errno := syscall.RawSyscall(abi.SysPrctl, syscall.PR_GET_SECUREBITS, 0, 0)
	if errno != 0 {
		return nil, os.NewSyscallError("PR_GET_SECUREBITS", errno)
	}
	own.Securebits = uint32(bits)
	return &grant{job, own, o.MyRights}, nil
}

func (g *grant) isRoot() bool { return g.own.UID.Effective == 0 }

// firstUID returns the user of the first process.
func (g *grant) firstUID() uint32 {
	p := &g.job.Processes[0]
	if len(p.Rights) == 0 {
		return p.Image.UID
	}
	return g.job.Rights[p.Rights[0]].UID.Real
}

// isRoots reports whether root has saved the job, so that no user has written the checkpoint.
func (g *grant) isRoots() bool {
	return g.job.ByRoot || len(g.job.Rights) == 0 && g.firstUID() == 0
}

// of returns the rights for a thread of p. A zombie gets those of its parent.
func (g *grant) of(p *checkpoint.Process, thread int) (r checkpoint.Rights) {
	switch {
	case p.Zombie != nil:
		return g.of(&g.job.Processes[p.Parent], 0)
	case len(p.Rights) > 0:
		r = g.job.Rights[p.Rights[thread]]
	case !g.isRoot():
		r = checkpoint.Rights{Caps: checkpoint.Caps{Bounding: g.own.Caps.Bounding}, NoNewPrivs: p.NoNewPrivs}
	case g.mine && p.Image.UID == 0:
		r = checkpoint.Rights{GID: allOf(p.Image.GID), Groups: g.own.Groups, Caps: g.own.Caps, NoNewPrivs: p.NoNewPrivs}
	default: // format 1 has only the real IDs, so the thread gets the least that it can have had
		r = checkpoint.Rights{UID: allOf(p.Image.UID), GID: allOf(p.Image.GID), NoNewPrivs: true}
	}
	if !g.isRoot() {
		r.UID, r.GID, r.Groups = g.own.UID, g.own.GID, g.own.Groups
	}
	locks := g.own.Securebits & secureLocks
	r.Caps, r.Securebits = r.Caps.Within(g.own.Caps), r.Securebits&^(locks>>1)|g.own.Securebits&(locks|locks>>1)
	return r
}

func allOf(id uint32) checkpoint.IDs {
	return checkpoint.IDs{Real: id, Effective: id, Saved: id, FS: id}
}

// withholds reports whether a process of root gets no capabilities, because the checkpoint does not list them.
func (g *grant) withholds() bool {
	return g.isRoot() && !g.mine && len(g.job.Rights) == 0 &&
		slices.ContainsFunc(g.job.Processes, func(p checkpoint.Process) bool { return p.Zombie == nil && p.Image.UID == 0 })
}

// newGroups returns the groups that the job gets and did not have. Root gives it exactly the saved ones.
func (g *grant) newGroups() (groups []uint32) {
	if g.isRoot() {
		return nil
	}
	for _, r := range g.job.Rights {
		groups = append(groups, r.NewGroups(&g.own)...)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// judge returns the reasons why this user must not restart the job.
func (g *grant) judge(o Options) (rs image.Refusals) {
	if g.isRoot() && !g.isRoots() && !o.Force {
		rs = append(rs, image.Refusal{What: eligible.Privileged, Evidence: fmt.Sprint("UID ", g.firstUID()),
			Why: "A user has saved it, and an edited checkpoint would run as root; give the directory to that user, or add --force."})
	}
	var surplus []string
	for _, r := range g.job.Rights {
		surplus = append(surplus, r.Surplus(&g.own)...)
	}
	first := &g.job.Processes[0]
	for _, p := range g.job.Processes {
		mixed := slices.ContainsFunc(p.Rights, func(i int) bool { return g.job.Rights[i].UID != allOf(g.firstUID()) })
		if !g.isRoot() && p.Zombie == nil && (mixed || p.Image.UID != first.Image.UID) {
			surplus = append(surplus, "one user for the processes of several")
		}
	}
	if slices.Sort(surplus); len(surplus) > 0 && !g.mine {
		rs = append(rs, image.Refusal{What: checkpoint.MoreRights, Evidence: "it would have " + strings.Join(slices.Compact(surplus), ", "),
			Why: "The job would get more rights than it had; restart it with its own, or accept that with --my-rights."})
	}
	return rs
}

// give makes thread t take the rights want, which the kernel checks.
func (g *grant) give(t *tracer.Thread, want checkpoint.Rights) error {
	const ambient, raise, clearAll = 47, 2, 4
	have, err := checkpoint.RightsOf(t.TID)
	if err != nil {
		return err
	}
	const capsSize = 32
	all := checkpoint.Caps{Inheritable: want.Caps.Inheritable, Permitted: have.Caps.Permitted, Effective: have.Caps.Permitted}
	at := put(t.Proc, capsetArgs(all), capsetArgs(want.Caps), want.Groups)
	prctl := func(args ...uint64) stub.Call { return tracer.NewCall(abi.SysPrctl, args...) }
	useAll := tracer.NewCall(syscall.SYS_CAPSET, at, at+8)
	calls := []stub.Call{useAll}
	if g.isRoot() && !slices.Equal(have.Groups, want.Groups) {
		calls = append(calls, tracer.NewCall(abi.SysSetgroups, uint64(len(want.Groups)), at+2*capsSize))
	}
	if id := want.GID; g.isRoot() && id != have.GID {
		calls = append(calls, tracer.NewCall(abi.SysSetresgid, uint64(id.Real), uint64(id.Effective), uint64(id.Saved)), tracer.NewCall(syscall.SYS_SETFSGID, uint64(id.FS)))
	}
	if id := want.UID; g.isRoot() && id != have.UID {
		calls = append(calls, prctl(syscall.PR_SET_KEEPCAPS, 1), tracer.NewCall(abi.SysSetresuid, uint64(id.Real), uint64(id.Effective), uint64(id.Saved)),
			useAll, tracer.NewCall(syscall.SYS_SETFSUID, uint64(id.FS)), prctl(syscall.PR_SET_KEEPCAPS, 0))
	}
	mayBound, surplus := have.Caps.Permitted&(1<<capSetPCap) != 0, have.Caps.Bounding&^want.Caps.Bounding
	calls = append(calls, prctl(ambient, clearAll))
	for c := range uint64(64) {
		if want.Caps.Ambient&(1<<c) != 0 {
			calls = append(calls, prctl(ambient, raise, c))
		}
		if mayBound && surplus&(1<<c) != 0 {
			calls = append(calls, prctl(syscall.PR_CAPBSET_DROP, c))
		}
	}
	if want.Securebits&keepCaps != 0 {
		calls = append(calls, prctl(syscall.PR_SET_KEEPCAPS, 1))
	}
	if _, err := t.MustBatch("its IDs, groups and capabilities", calls); err != nil {
		return err
	}
	out, err := t.Batch([]stub.Call{prctl(syscall.PR_SET_SECUREBITS, uint64(want.Securebits)), prctl(syscall.PR_GET_SECUREBITS)})
	if err != nil {
		return err
	}
	calls = []stub.Call{tracer.NewCall(syscall.SYS_CAPSET, at+capsSize, at+capsSize+8)}
	// Securebits and the bounding set need CAP_SETPCAP. They limit what execve grants, and no_new_privs does so too.
	if want.NoNewPrivs || want.Securebits&^uint32(out[1]) != 0 || !mayBound && surplus != 0 {
		calls = append(calls, prctl(abi.PrSetNoNewPrivs, 1))
	}
	if _, err = t.MustBatch("its capabilities", calls); err != nil {
		return err
	}
	if have, err = checkpoint.RightsOf(t.TID); err == nil && (have.UID != want.UID || have.GID != want.GID) { // setfsuid reports no error
		err = fmt.Errorf("thread %d has the IDs %v and %v instead of %v and %v", t.TID, have.UID, have.GID, want.UID, want.GID)
	}
	return err
}

// capsetArgs returns the header and the data for capset(2).
func capsetArgs(c checkpoint.Caps) [8]uint32 {
	const version3 = 0x20080522
	return [8]uint32{version3, 0, uint32(c.Effective), uint32(c.Permitted), uint32(c.Inheritable),
		uint32(c.Effective >> 32), uint32(c.Permitted >> 32), uint32(c.Inheritable >> 32)}
}

// giveAll gives the threads of p their rights. A change of IDs makes the process undumpable. So its new user
// cannot write to its memory before the last thread has lost root's rights.
func (g *grant) giveAll(threads []*tracer.Thread, p *checkpoint.Process) error {
	const setMDWE = 65
	for i, t := range threads {
		if err := g.give(t, g.of(p, i)); err != nil {
			return err
		}
	}
	calls := []stub.Call{tracer.NewCall(abi.SysPrctl, syscall.PR_SET_DUMPABLE, 1)}
	if p.Undumpable {
		calls[0].Args[1] = 0
	}
	if p.MDWE != 0 {
		calls = append(calls, tracer.NewCall(abi.SysPrctl, setMDWE, uint64(p.MDWE)))
	}
	_, err := threads[0].MustBatch("PR_SET_DUMPABLE and PR_SET_MDWE", calls)
	return err
}
