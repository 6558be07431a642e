package eligible

import (
	"errors"
	"fmt"
	"slices"

	"mosix/internal/image"
	"mosix/internal/procfs"
)

// Family collects the facts of a process at home and of all processes that share memory with it,
// directly or through others. The process itself comes first.
func Family(pid int, o Options) (fs []Facts, err error) {
	for range 10 {
		if fs, err = lookAtFamily(pid, o); !errors.Is(err, errEnded) {
			break
		}
	}
	return fs, err
}

// errEnded says that another member of the family has ended during the check. The family may now be
// smaller, so the check must be repeated.
var errEnded = errors.New("a process that shares memory with it has ended during the check; try again")

func lookAtFamily(pid int, o Options) ([]Facts, error) {
	var fs []Facts
	members := map[int]bool{pid: true}
	for queue := []int{pid}; len(queue) > 0; queue = queue[1:] {
		f, err := Gather(procfs.Default, queue[0], o)
		if errors.Is(err, procfs.ErrGone) && queue[0] != pid {
			return nil, errEnded
		}
		if err != nil {
			return nil, err
		}
		fs = append(fs, f)
		for _, other := range f.Sharers() {
			if !members[other] && len(members) < image.MaxMembers {
				members[other] = true
				queue = append(queue, other)
			}
		}
	}
	job := isWholeJob(fs)
	for i := range fs {
		fs[i].Family, fs[i].WholeJob = members, job
	}
	return fs, nil
}

// JudgeFamily returns the refusals for all members of a family. If a refusal concerns a member
// other than fs[0], its evidence names that member.
func JudgeFamily(fs []Facts, asker Asker, t *Target) image.Refusals {
	rs := Judge(fs[0], asker, t)
	also := make([][]int, len(rs)) // other members with the same reason
	for _, f := range fs[1:] {
		for _, r := range Judge(f, asker, t) {
			if i := slices.IndexFunc(rs, func(x image.Refusal) bool { return x.What == r.What && x.Why == r.Why }); i >= 0 {
				if !slices.Contains(also[i], f.PID) {
					also[i] = append(also[i], f.PID)
				}
				continue
			}
			r.Evidence = f.Relative() + ": " + r.Evidence
			rs, also = append(rs, r), append(also, nil)
		}
	}
	for i, pids := range also {
		if len(pids) > 0 {
			rs[i].Evidence += "; likewise " + listed(pids) + ", with which it shares memory"
		}
	}
	return rs
}

// listed formats the PIDs as text. It names at most five, and counts the others.
func listed(pids []int) string {
	const most = 5
	s := "process"
	if len(pids) > 1 {
		s = "processes"
	}
	for i, pid := range pids[:min(len(pids), most)] {
		if i > 0 {
			s += ","
		}
		s += fmt.Sprintf(" %d", pid)
	}
	if len(pids) > most {
		s += fmt.Sprintf(" and %d more", len(pids)-most)
	}
	return s
}

// Relative describes a process as a member of a family.
func (f *Facts) Relative() string {
	return fmt.Sprintf("process %d (%s), with which it shares memory", f.PID, f.Stat.Comm)
}
