package eligible

import (
	"fmt"
	"slices"
	"strings"

	"mosix/internal/image"
	"mosix/internal/procfs"
	"mosix/internal/stub"
)

// special reports whether an area is a standard area that every program has, such as [heap] or
// [vdso].
func special(name string) bool {
	switch name {
	case "[vvar]", "[vvar_vclock]", "[vdso]", "[vsyscall]", "[heap]", "[stack]":
		return true
	}
	return false
}

// deviceName reports whether an area belongs to a device or to another part of the kernel. It
// checks the type of the file if that is known, else the name.
func deviceName(a *Area) bool {
	switch {
	case a.Name == procfs.RingName: // it stays at home like a file that others write
		return false
	case hasPrefix(a.Name, "anon_inode:", "socket:", "/dmabuf:", "/[aio]", "/secretmem", "/anon_hugepage"):
		return true
	case a.Known:
		return a.Device
	}
	return hasPrefix(a.Name, "/dev/") && !hasPrefix(a.Name, "/dev/shm/", "/dev/zero", "/dev/hugepages/", "/dev/mqueue/")
}

// hasPrefix reports whether name begins with one of the prefixes.
func hasPrefix(name string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

// judgeMemory refuses areas that are not plain memory of the process.
func judgeMemory(r *refusals, f *Facts) {
	if f.Status.HugetlbBytes > 0 {
		r.add(HugePages, hugeWhy, "HugetlbPages: %d kB in /proc/%d/status", f.Status.HugetlbBytes>>10, f.PID)
	}
	// During a move or a checkpoint the agent itself tracks writes with userfaultfd, which is no reason to refuse.
	watched := f.Copied || slices.ContainsFunc(f.Areas, func(a Area) bool { return strings.HasPrefix(a.Name, "/memfd:"+stub.Name) })
	for i := range f.Areas {
		a := &f.Areas[i]
		if !a.Shared && a.Policy != "" && a.Policy != procfs.LocalPolicy {
			r.add(BoundMemory, "It has bound memory to NUMA nodes of this machine (mbind), which a host numbers differently; a policy from numactl moves.",
				"policy %s at %x in /proc/%d/numa_maps", a.Policy, uint64(a.Start), f.PID)
		}
		if special(a.Name) {
			continue
		}
		// ev formats the evidence lazily: there may be thousands of areas, and few need the text.
		ev := func() string { return fmt.Sprintf("%s in /proc/%d/maps", a.String(), f.PID) }
		switch {
		case strings.HasPrefix(a.Name, "/[aio]"):
			r.add(AIO, "It uses the kernel's asynchronous I/O (libaio), which cannot be moved.", "%s", ev())
		case strings.HasPrefix(a.Name, "/secretmem"):
			r.add(SecretMemory, "It has memory that not even the kernel reads (memfd_secret), so it cannot be carried anywhere.", "%s", ev())
		case strings.HasPrefix(a.Name, "/anon_hugepage"), a.FSType == "hugetlbfs", a.Flags.Has(procfs.FlagHugetlb):
			r.add(HugePages, hugeWhy, "%s", ev())
		case a.Name == image.VDSOName:
			r.add(VDSO, "It has a memfd mapped with a name that mosix uses itself; give the memfd another name.", "%s", ev())
		case a.Name == "[uprobes]":
			r.add(Uprobes, "A tracing tool has put probes into its code (uprobes); stop the tool first.", "%s", ev())
		case graphics(a.Name):
			r.add(DeviceMapping, "It has memory of a graphics card mapped (OpenGL, Vulkan, CUDA and their like) and must stay where the card is; a program that draws in software moves (LIBGL_ALWAYS_SOFTWARE=1).", "%s", ev())
		case deviceName(a):
			r.add(DeviceMapping, "It has memory of a device mapped and must stay where the device is.", "%s", ev())
		case isFUSE(a.FSType) && a.Shared:
			r.add(FUSEMapping, "It has a shared mapping of a file that another program serves (FUSE), and would not see changes of that file. Use a copy of the file on a local disk.", "%s", ev())
		}
		if a.Flags == "" {
			continue
		}
		if (a.Flags.Has(procfs.FlagIO) || a.Flags.Has(procfs.FlagPFNMap)) && !graphics(a.Name) && a.Name != procfs.RingName {
			r.add(DeviceMapping, "It has memory of a device mapped and must stay where the device is.", "%s", ev())
		}
		if a.Flags.Has(procfs.FlagUffdMissing) || a.Flags.Has(procfs.FlagUffdMinor) || a.Flags.Has(procfs.FlagUffdWP) && !watched {
			r.add(Userfaultfd, "A program handles page faults in its memory (userfaultfd), which does not work for memory on another node.", "%s", ev())
		}
		if a.Flags.Has(procfs.FlagSealed) {
			r.add(SealedMemory, "It has sealed memory (mseal), which cannot be freed here while the process is away.", "%s", ev())
		}
		if a.Flags.Has(procfs.FlagShadowStack) {
			r.add(ShadowStack, "It uses a shadow stack of the processor, which cannot be set up on another node; start it with GLIBC_TUNABLES=glibc.cpu.hwcaps=-SHSTK.", "%s", ev())
		}
		// The kernel itself gives a protection key to execute-only areas, on the host too.
		if a.ProtectionKey != 0 && !(a.Executable() && !a.Readable()) {
			r.add(ProtectionKey, "It uses memory protection keys (pkeys), which the host would number differently.",
				"key %d on %s", a.ProtectionKey, ev())
		}
	}
}

const hugeWhy = "It has memory in huge pages of its own choice (hugetlb), which the host has not reserved; transparent huge pages move."

// judgeShared refuses shared memory that other processes have or can get.
func judgeShared(r *refusals, f *Facts) {
	for i := range f.Shared {
		s := &f.Shared[i]
		ev := fmt.Sprintf("%s in /proc/%d/maps", s.Area.String(), f.PID)
		switch {
		case s.Statistics && (len(s.Others) > 0 || s.Unscanned > 0):
			judgeStatistics(r, f, s)
			continue
		case s.Statistics: // no other process reads the counters
			continue
		case f.movesWithJob(s):
			continue
		case s.Kind == SharedFile && s.Writable && OfPMIx(s.WritableAt.Name):
			r.add(SharedMemory, pmixWhy, "%s in /proc/%d/maps", s.WritableAt.String(), f.PID)
			continue
		case s.Kind == SharedFile && s.Writable && s.ofRanks():
			r.add(SharedMemory, openMPIWhy, "%s in /proc/%d/maps", s.WritableAt.String(), f.PID)
			continue
		case s.Kind == SharedFile && s.Writable:
			r.add(SharedMemory, mappedWhy, "%s in /proc/%d/maps", s.WritableAt.String(), f.PID)
			continue
		}
		if s.Attachable {
			r.add(SharedMemory, "It has a System V segment that other programs can attach; remove the segment (ipcrm) when every program that needs it has attached it.", "%s", ev)
		}
		judgeHolders(r, f, s, ev)
		if s.Unscanned > 0 && len(s.Others) == 0 {
			r.add(SharedMemory, "It has shared memory, and the agent cannot see which other processes have it; an agent that runs as root can.",
				"%s; %d processes could not be looked at", ev, s.Unscanned)
		}
		// A descriptor of memory without a file name is harmless: the process comes home before it
		// uses that descriptor.
		if s.OwnFD >= 0 && s.Kind == SharedFile {
			r.add(AliasedMemory, "It has a file open for writing that it also maps: away from home, what it writes would not be seen in the mapping. Programs that close the descriptor after mmap move.",
				"%s; fd %d is the same", ev, s.OwnFD)
		}
	}
}

const (
	notAnchored = "A process can leave up to 64 MiB of shared memory in 64 areas at home, if that holds no code or MPI messages and the target has a current agent."
	openMPIWhy  = "It exchanges messages with other processes of its MPI job through shared memory. Once all ranks have started, mosixctl migrate --protect off moves the whole job. With OMPI_MCA_btl=tcp,self in the job's environment, ranks move one by one."
	pmixWhy     = "It is an MPI program that shares files with its launcher (PMIx); start it with PMIX_MCA_gds=hash in its environment, as mosixctl run does."
	mappedWhy   = "It writes a file through a shared mapping, and other programs must see that at once. " + notAnchored
)

// judgeStatistics refuses a Java virtual machine while another process maps its counters.
func judgeStatistics(r *refusals, f *Facts, s *Shared) {
	const why = "Another program, such as jstat, reads the counters of this Java machine; end it, or start Java with -XX:+PerfDisableSharedMem."
	if len(s.Others) == 0 {
		r.add(SharedMemory, "Other programs can read the counters of this Java machine, and the agent cannot see whether one does; an agent that runs as root can.",
			"%s in /proc/%d/maps; %d processes could not be looked at", s.WritableAt.String(), f.PID, s.Unscanned)
		return
	}
	var who []int
	for _, h := range s.Others {
		who = append(who, h.PID)
	}
	r.add(SharedMemory, why, "%s in /proc/%d/maps; process %s (%s) has it too", s.WritableAt.String(), f.PID, numbersText(who), s.Others[0].Comm)
}

// judgeHolders refuses a shared object that is also held by a process that does not move together
// with this process.
func judgeHolders(r *refusals, f *Facts, s *Shared, ev string) {
	var who []int
	how := ""
	byFD := false
	for _, h := range s.Others {
		if s.Kind != SharedFile && h.FD < 0 && f.Family[h.PID] {
			continue
		}
		switch {
		case len(who) > 0:
			how = "have it too"
		case h.FD >= 0:
			how = fmt.Sprintf("has it as fd %d", h.FD)
		default:
			how = "maps it too"
		}
		byFD = byFD || h.FD >= 0
		who = append(who, h.PID)
	}
	switch comm := display(s.Others); {
	case len(who) == 0:
	case comm != "":
		r.add(SharedMemory, displayWhy(s.Kind), "%s; process %s (%s) %s", ev, numbersText(who), comm, how)
	case s.Kind == SharedFile && OfPMIx(s.Area.Name):
		r.add(SharedMemory, pmixWhy, "%s; process %s %s", ev, numbersText(who), how)
	default:
		r.add(SharedMemory, sharedWhy(s.Kind, byFD), "%s; process %s %s", ev, numbersText(who), how)
	}
}

// graphics reports whether the area with this name belongs to a graphics card.
func graphics(name string) bool {
	return hasPrefix(name, "/dev/dri/", "/dev/nvidia", "/dev/kfd", "/dmabuf:", "anon_inode:i915.gem", "anon_inode:dmabuf")
}

// display returns the name of the first holder that is an X server or a Wayland compositor, or "".
func display(hs []Holder) string {
	for _, h := range hs {
		switch h.Comm {
		case "Xorg", "Xwayland", "Xvfb", "Xnest", "Xephyr", "Xvnc", "Xtigervnc", "X", "weston", "sway", "labwc", "wayfire", "river", "hyprland", "Hyprland",
			"gnome-shell", "mutter", "kwin_wayland", "kwin_x11", "cage", "phosh", "cosmic-comp":
			return h.Comm
		}
	}
	return ""
}

func displayWhy(k Kind) string {
	if k == SharedSysV {
		return "It draws through memory that it shares with its display (X11's MIT-SHM), which exists on this machine only; programs that do without move (QT_X11_NO_MITSHM=1, GDK_DISABLE=shm, or a display reached by TCP)."
	}
	return "It draws into memory that it shares with its display (Wayland's buffers, or X11's MIT-SHM), which exists on this machine only."
}

func sharedWhy(k Kind, byFD bool) string {
	switch {
	case byFD:
		return "It shares memory with another process that has a descriptor of it, and could read and write it there. Programs that close the descriptor after mmap move, together."
	case k == SharedFile:
		return "It reads a file through a shared mapping while another program writes it; what is written would not be seen at a distance."
	}
	return "It shares memory with another process, and both must see each other's writes at once: they move together, by command (mosixctl migrate --protect off), and never by themselves. " + notAnchored
}
