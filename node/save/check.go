package save

import (
	"fmt"
	"slices"
	"strings"

	"mosix/internal/image"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
	"mosix/node/shelljob"
)

// Values of image.Refusal.What for a job that cannot be saved, in addition to those of package eligible.
// They must not change, because programs compare them.
const (
	Connection = "connection" // a socket whose other end is not in the job
	OpenPipe   = "pipe"       // a pipe whose other end is not in the job
	Descriptor = "descriptor" // an open file of a kind that cannot be opened again
	Container  = "container"  // its root directory or its namespaces are not those of a restart
	Group      = "process-group"
	Size       = "size"
	Itself     = "itself" // mosixctl is a part of the job
	SystemV    = "system-v"
	Clone      = "clone"   // a process was made with flags that fork does not have
	Mapping    = "mapping" // an area has a flag that is not in checkpoint.AreaFlags
)

var tooMany = image.Refusal{What: Size, Why: fmt.Sprintf("It has more than %d processes; save a part of it.", checkpoint.MaxProcesses)}

// onlyForMoves lists the refusals of eligible.Judge that do not prevent a checkpoint, or that this package
// judges itself.
var onlyForMoves = []string{eligible.SharedMemory, eligible.AliasedMemory, eligible.SharedSpace, eligible.CgroupLimit,
	eligible.PIDNamespace, eligible.TimeNamespace, eligible.Ended, eligible.BoundMemory, eligible.Secrets, eligible.Arguments}

// Check returns all reasons why the job of process pid cannot be saved. It does not touch the job.
func Check(o Options, pid int) (image.Refusals, error) {
	rs, _, err := check(o, shelljob.Roots(pid, o.Client))
	return rs, err
}

// check also returns what the job shares with other processes.
func check(o Options, roots []int) (rs image.Refusals, others *outside, err error) {
	root, tree := roots[0], shelljob.Processes(roots)
	others = &outside{roots: roots, sought: map[soughtFile]bool{}, files: map[image.Object]outsiders{}}
	if len(tree) > checkpoint.MaxProcesses {
		return image.Refusals{tooMany}, nil, nil
	}
	site, err := newSite(o, root)
	if err != nil {
		return nil, nil, err
	}
	var readable []int
	for _, pid := range tree {
		if pid == o.Client {
			rs = append(rs, image.Refusal{What: Itself, Why: "This mosixctl is one of its processes; give the command from another shell."})
			continue
		}
		f, err := eligible.Gather(procfs.Default, pid, eligible.Options{Thorough: true, Groups: o.Groups})
		if err != nil && pid == root {
			return nil, nil, err
		}
		found, gone := eligible.Rights(procfs.Default, pid, o.Asker)
		if err != nil || gone != nil {
			continue
		} else if len(found) == 0 { // otherwise the asker learns nothing more about this process
			confined, _ := site.judge(pid) // a thread can end at any time; describe judges the frozen job again
			readable, found = append(readable, pid), append(confined, judge(o, others, f)...)
		}
		if pid == root || !isEnding(pid) {
			rs = append(rs, found...)
		}
	}
	if len(readable) == 0 || readable[0] != root {
		return merged(rs), nil, nil
	}
	others.search(readable, o.Client)
	files := newFiles(o, &checkpoint.Job{}, readable, others, false)
	for _, pid := range readable {
		files.directory(pid)
		files.of(pid)
	}
	return merged(slices.Concat(rs, files.finish(), judgeSystemV(readable))), others, nil
}

// isEnding reports whether a process has begun to exit. /proc then shows root as its owner, and no namespaces.
func isEnding(pid int) bool {
	st, err := procfs.Default.Stat(pid)
	return err != nil || st.Exits()
}

// judge returns the refusals for one process, except for those about its descriptors.
func judge(o Options, others *outside, f eligible.Facts) (rs image.Refusals) {
	root := others.roots[0]
	if p, _, _ := o.identify(f.PID); o.IsAway(p) { // it was able to move; its memory is judged when it is home
		return rs
	}
	rs = append(rs, slices.DeleteFunc(eligible.Judge(f, o.Asker, nil), func(r image.Refusal) bool {
		return slices.Contains(onlyForMoves, r.What) && (r.What != eligible.Ended || f.PID != root) ||
			f.PID != root && r.What == eligible.Unreadable // a child has ended, or executed another program
	})...)
	for _, a := range f.Areas {
		for flag := range strings.FieldsSeq(string(a.Flags)) {
			if len(rs) == 0 && !slices.Contains(checkpoint.AreaFlags, flag) && !strings.HasPrefix(a.Name, "[v") && a.Name != procfs.RingName {
				rs = append(rs, image.Refusal{What: Mapping, Why: "It has memory with a flag that a restart cannot set again.",
					Evidence: fmt.Sprintf("%s in the VmFlags of %v in /proc/%d/smaps", flag, a.Range, f.PID)})
			}
		}
	}
	for _, s := range f.Shared {
		i := slices.IndexFunc(s.Others, func(h eligible.Holder) bool { return !others.isOwn(h.PID) })
		file, _ := kern.Cached(procfs.Default.MapFile(f.PID, s.Area.Range)) // zero if the area has gone
		if s.Kind == eligible.SharedSysV {
			rs = append(rs, systemV(f.PID))
		} else if i >= 0 && isUnnamed(s.Area.Name, file) && !s.Statistics && !checkpoint.IsSSSDCache(checkpoint.Text(s.Area.Name)) {
			rs = append(rs, image.Refusal{What: eligible.SharedMemory, Why: "It shares memory with a process that is not its descendant; save their common ancestor.",
				Evidence: fmt.Sprintf("processes %d and %d map %s", f.PID, s.Others[i].PID, s.Area.Name)})
		} else if i >= 0 {
			others.crowd(s.Area.Name)
		}
	}
	return rs
}

func systemV(pid int) image.Refusal {
	return image.Refusal{What: eligible.SharedMemory, Why: "It has a System V segment, which a restart cannot make again.", Evidence: fmt.Sprint("process ", pid)}
}

// judgeAreas refuses areas that are no plain memory or file. A process may map them after check.
func judgeAreas(pid int, as []image.Area) (rs image.Refusals) {
	for _, a := range as {
		device := strings.HasPrefix(a.Name, "/dev/") && !strings.HasPrefix(a.Name, "/dev/shm/") && !strings.HasPrefix(a.Name, "/dev/zero")
		switch {
		case a.Shared && strings.HasPrefix(a.Name, "/SYSV"):
			rs = append(rs, systemV(pid))
		case a.File && (device || !strings.HasPrefix(a.Name, "/") || strings.HasPrefix(a.Name, "/[")):
			rs = append(rs, image.Refusal{What: eligible.DeviceMapping, Why: "It maps memory of a device or of the kernel.", Evidence: fmt.Sprintf("process %d maps %s", pid, a.Name)})
		}
	}
	return rs
}

// merged lists each reason once, with the evidence of its first cases.
func merged(rs image.Refusals) (out image.Refusals) {
	const most = 8
	cases := map[string][]string{}
	for _, r := range rs {
		if cases[r.Why] == nil {
			out = append(out, r)
		}
		if !slices.Contains(cases[r.Why], r.Evidence) {
			cases[r.Why] = append(cases[r.Why], r.Evidence)
		}
	}
	for i := range out {
		all := cases[out[i].Why]
		if out[i].Evidence = strings.Join(all[:min(len(all), most)], "; "); len(all) > most {
			out[i].Evidence += fmt.Sprintf("; and %d more", len(all)-most)
		}
	}
	return out
}
