package restart

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/tracer"
	"mosix/migrator/checkpoint"
)

// This file compares the descriptors of a rehearsal with those of the original. settle does so for socket options.

// firstChange returns an error that names the first line in which two portraits differ.
func firstChange(was, now []string) error {
	const end = "nothing more"
	was, now = append(was, end), append(now, end)
	for i := range was {
		if was[i] != now[i] {
			return fmt.Errorf("it has %s, and would have %s", was[i], now[i])
		}
	}
	return nil
}

// portrait describes process pid, which is an instance of p.
func (t *tree) portrait(pid int, p *checkpoint.Process) (lines []string, err error) {
	fds, err := procfs.Default.FDNumbers(pid)
	s, err2 := procfs.Default.Status(pid)
	slices.Sort(fds)
	trap := abi.SigBit(abi.SIGTRAP) // it gets its action when the region is removed
	lines = append(lines, fmt.Sprint("the descriptors ", fds), fmt.Sprintf("umask %o, ignored signals %#x, caught signals %#x", s.Umask, s.SigIgn&^trap, s.SigCgt&^trap))
	for _, fd := range p.FDs {
		x := &t.job.Files[fd.File]
		if x.Kind == checkpoint.Standard || slices.Contains(t.unopened, x) {
			continue
		}
		text, unread := procfs.Default.Read(pid, "fdinfo", strconv.Itoa(fd.N))
		facts, unparsed := t.factsOf(p, fd, text)
		err = cmp.Or(err, unread, unparsed)
		for _, fact := range facts {
			lines = append(lines, fmt.Sprintf("fd %d with %s", fd.N, fact))
		}
	}
	return lines, cmp.Or(err, err2)
}

// factsOf returns the lines of an fdinfo, without the parts that must differ. It keeps each line that it does not know.
func (f *files) factsOf(p *checkpoint.Process, fd checkpoint.FD, text []byte) (facts []string, err error) {
	x := &f.r.Files[fd.File]
	info, err := procfs.ParseFDInfo(text)
	if x.Kind == checkpoint.Special || x.Appends() || x.Kind == checkpoint.Regular && info.Pos > uint64(x.Pos) { // others may share the position
		info.Pos = uint64(x.Pos)
	}
	facts = append(facts, fmt.Sprintf("flags %#o, position %d", info.Flags&^checkpoint.SpentFlags, info.Pos))
	for _, w := range info.Watches {
		const always = syscall.EPOLLERR | syscall.EPOLLHUP // a spent EPOLLONESHOT lacks them
		if len(fd.Watches) > 0 && f.fileOf(p, w.FD).Kind != checkpoint.Standard {
			facts = append(facts, fmt.Sprintf("an entry for fd %d, events %#x, data %#x", w.FD, w.Events|always, w.Data))
		}
	}
	slices.Sort(facts) // epoll sorts by addresses in the kernel
	isMemfd := x.Kind == checkpoint.Unnamed && f.r.Objects[x.Ref].IsMemfd()
	for line := range strings.Lines(string(text)) {
		key, _, _ := strings.Cut(line, ":")
		switch key {
		case "pos", "flags", "tfd": // see above
		case "ino", "eventfd-id", "Pid", "NSpid", "lock": // only one of the two can have these
		case "it_value", "ticks": // both timers run
		default:
			if key != "mnt_id" || isMemfd { // a namespace has other mounts; that of a memfd shows MFD_HUGETLB
				facts = append(facts, strings.Join(strings.Fields(line), " "))
			}
		}
	}
	return facts, err
}

// compareControls returns an error if fcntl shows other owners, seals or sizes of pipes than the checkpoint has.
func (t *tree) compareControls(made *tracer.Thread, p *checkpoint.Process) error {
	for _, fd := range p.FDs {
		if err := cmp.Or(t.compareOwner(made, fd), t.compareControl(fd.File)); err != nil {
			return fmt.Errorf("fd %d: %w", fd.N, err)
		}
	}
	return nil
}

func (t *tree) compareOwner(made *tracer.Thread, fd checkpoint.FD) error {
	if fd.Owner == nil {
		return nil
	}
	owners, err := checkpoint.AskSignalOwners(made, []int{fd.N})
	if err != nil {
		return err
	}
	was, now := *fd.Owner, owners[0]
	if now.PID != t.number(was.PID) || now.Signal != was.Signal || now.PID != 0 && now.Type != was.Type {
		return fmt.Errorf("F_GETOWN_EX and F_GETSIG give %+v, and would give %+v", was, now)
	}
	return nil
}

// compareControl compares the size of the pipe, or the seals of the memfd, that is file i of the job.
func (t *tree) compareControl(i int) error {
	expect := func(name string, fd, command, was int) error {
		now, err := kern.Fcntl(fd, command, 0)
		if err == nil && now != was {
			return fmt.Errorf("%s gives %#x, and would give %#x", name, was, now)
		}
		return os.NewSyscallError(name, err)
	}
	x := &t.job.Files[i]
	switch {
	case x.Kind == checkpoint.PipeEnd, x.Kind == checkpoint.FIFO:
		return expect("F_GETPIPE_SZ", t.opened[i], syscall.F_GETPIPE_SZ, t.job.Pipes[x.Ref].Size)
	case x.Kind == checkpoint.Unnamed && t.job.Objects[x.Ref].Seals != nil:
		return expect("F_GET_SEALS", t.objects[x.Ref], kern.GetSeals, *t.job.Objects[x.Ref].Seals)
	}
	return nil
}
