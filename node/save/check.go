package save

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/migrator/checkpoint"
	"mosix/migrator/eligible"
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
)

var tooMany = image.Refusal{What: Size, Why: fmt.Sprintf("It has more than %d processes; save a part of it.", checkpoint.MaxProcesses)}

// onlyForMoves lists the refusals of eligible.Judge that do not prevent a checkpoint, or that this package
// judges itself.
var onlyForMoves = []string{eligible.SharedMemory, eligible.AliasedMemory, eligible.SharedSpace, eligible.CgroupLimit,
	eligible.PIDNamespace, eligible.TimeNamespace, eligible.Ended}

// Check returns all reasons why the job of process pid cannot be saved. It does not touch the job.
func Check(o Options, pid int) (image.Refusals, error) {
	rs, _, err := check(o, pid)
	return rs, err
}

// check also returns the pipes and sockets of the job that another process has too, with the PID of that.
func check(o Options, root int) (rs image.Refusals, outside map[string]int, err error) {
	tree := procfs.Default.Tree(root)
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
		if rights, gone := eligible.Rights(procfs.Default, pid, o.Asker); err != nil || gone != nil || !f.Status.HasVM && pid != root {
			continue
		} else if len(rights) > 0 { // the asker learns nothing more about this process
			rs = append(rs, rights...)
			continue
		}
		confined, _ := site.judge(pid) // a thread can end at any time; describe judges the frozen job again
		readable, rs = append(readable, pid), slices.Concat(rs, confined, judge(o, root, f))
	}
	if len(readable) == 0 || readable[0] != root {
		return merged(rs), nil, nil
	}
	outside = outsiders(root, readable)
	files := newFiles(o, &checkpoint.Job{}, readable, outside, false)
	for _, pid := range readable {
		files.directory(pid)
		files.of(pid)
	}
	return merged(append(rs, files.finish()...)), outside, nil
}

// judge returns the refusals for one process, except for those about its descriptors.
func judge(o Options, root int, f eligible.Facts) (rs image.Refusals) {
	if p, _, _ := o.identify(f.PID); o.IsAway(p) { // it was able to move; its memory is judged when it is home
		return rs
	}
	rs = append(rs, slices.DeleteFunc(eligible.Judge(f, o.Asker, nil), func(r image.Refusal) bool {
		return slices.Contains(onlyForMoves, r.What) && (r.What != eligible.Ended || f.PID != root) ||
			f.PID != root && r.What == eligible.Unreadable // a child has ended, or executed another program
	})...)
	for _, s := range f.Shared {
		i := slices.IndexFunc(s.Others, func(h eligible.Holder) bool { return !procfs.Default.Descends(h.PID, root) && exists(h.PID) })
		if s.Kind == eligible.SharedSysV {
			rs = append(rs, systemV(f.PID))
		} else if i >= 0 && isUnnamed(s.Area.Name) && !s.Statistics {
			rs = append(rs, image.Refusal{What: eligible.SharedMemory, Why: "It shares memory with a process that is not its descendant; save their common ancestor.",
				Evidence: fmt.Sprintf("processes %d and %d map %s", f.PID, s.Others[i].PID, s.Area.Name)})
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

// outsiders returns the pipes and sockets of the processes pids that a process has which does not descend
// from root. The keys are links such as pipe:[4711].
func outsiders(root int, pids []int) map[string]int {
	ours, out := map[string]bool{}, map[string]int{}
	for _, pid := range pids {
		fds, _ := procfs.Default.FDs(pid) // any process can end at any time
		for _, fd := range fds {
			if strings.HasPrefix(fd.Link, "pipe:") || strings.HasPrefix(fd.Link, "socket:") {
				ours[fd.Link] = true
			}
		}
	}
	if len(ours) == 0 {
		return out
	}
	all, _ := procfs.Default.PIDs()
	for _, pid := range all {
		if pid == os.Getpid() || slices.Contains(pids, pid) {
			continue
		}
		fds, _ := procfs.Default.FDs(pid)
		for _, fd := range fds {
			if ours[fd.Link] && !procfs.Default.Descends(pid, root) && exists(pid) {
				out[fd.Link] = pid
			}
		}
	}
	return out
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
