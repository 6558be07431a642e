package image

import (
	"strconv"
	"strings"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// ParseMaps parses /proc/PID/maps or smaps. It leaves out the kernel's own areas ([vdso], [vvar],
// [vsyscall]). It also leaves out areas that overlap exclude, the memory of mosix in the process.
// vvar is the lowest address of [vvar] and [vdso]; 0 if the process has neither.
func ParseMaps(b []byte, exclude mem.Range) (as []Area, vvar mem.Addr) {
	var last *Area // the area to which the following lines of smaps belong; nil: skip them
	var guarded []mem.Addr
	for line := range strings.Lines(string(b)) {
		line = strings.TrimSuffix(line, "\n")
		if line != "" && line[0] >= 'A' && line[0] <= 'Z' {
			if flags, ok := strings.CutPrefix(line, "VmFlags:"); ok && last != nil {
				last.Advice, last.GrowsDown = parseFlags(flags)
			}
			continue
		}
		last = nil
		r, rest, ok := cutRange(line)
		if !ok || len(rest) < 4 {
			continue
		}
		perms := rest[:4]
		f := strings.Fields(rest)
		inode, name := "0", ""
		if len(f) > 3 {
			inode = f[3]
		}
		if i := strings.IndexAny(rest[4:], "/["); i >= 0 {
			name = rest[4+i:]
		}
		if inode == "0" && strings.HasPrefix(name, "[v") || name == VDSOName { // a device may be called [vfio-device]
			if vvar == 0 && name != "[vsyscall]" {
				vvar = r.Start
			}
			continue
		}
		a := Area{Range: r, Name: name, Shared: perms[3] == 's', GrowsDown: name == "[stack]", File: inode != "0"}
		if a.Overlaps(exclude) {
			continue
		}
		for i, bit := range []uint8{abi.ProtRead, abi.ProtWrite, abi.ProtExec} {
			if perms[i] != '-' {
				a.Prot |= bit
			}
		}
		segment := a.Shared && strings.HasPrefix(name, "/SYSV") // System V: the inode field has the shmid, which may be 0
		if a.File = a.File || segment; a.File {
			major, minor, _ := strings.Cut(f[2], ":")
			hi, _ := strconv.ParseUint(major, 16, 32)
			lo, _ := strconv.ParseUint(minor, 16, 32)
			number, _ := strconv.ParseUint(inode, 10, 64)
			a.Object = ObjectOf(uint32(hi), uint32(lo), number, segment)
			a.Offset, _ = strconv.ParseUint(f[1], 16, 64)
		}
		guard := a.unguarded()
		as = append(as, a)
		if last = &as[len(as)-1]; guard {
			guarded, last = append(guarded, a.Start), nil
		}
	}
	if len(guarded) > 0 {
		as = joinGuards(as, guarded)
	}
	return as, vvar
}

// adviceOf maps the names in VmFlags to the bits of Advice.
var adviceOf = map[string]Advice{
	"nr": NoReserve, "dc": DontFork, "wf": WipeOnFork, "dd": DontDump, "hg": HugePage, "nh": NoHugePage, "sr": Sequential, "rr": Random,
	"mw": MayWrite, "lo": Locked, "um": Anchored,
}

func parseFlags(s string) (a Advice, growsDown bool) {
	a = AdviceKnown
	for _, f := range strings.Fields(s) {
		a |= adviceOf[f]
		growsDown = growsDown || f == "gd"
	}
	return a, growsDown
}

// cutRange parses the addresses at the beginning of a line of /proc/PID/maps. rest is the remainder
// of the line.
func cutRange(line string) (r mem.Range, rest string, ok bool) {
	span, rest, _ := strings.Cut(line, " ")
	lo, hi, _ := strings.Cut(span, "-")
	start, err1 := strconv.ParseUint(lo, 16, 64)
	end, err2 := strconv.ParseUint(hi, 16, 64)
	return mem.Range{Start: mem.Addr(start), End: mem.Addr(end)}, rest, err1 == nil && err2 == nil
}

// Advise copies Advice and GrowsDown from the areas in known to the matching areas in as. known
// comes from an earlier read of smaps. as comes from maps, which lacks VmFlags.
func Advise(as, known []Area) {
	for i := range as {
		if k := Find(known, as[i].Start); k != nil && as[i].End <= k.End && k.Object == as[i].Object && k.Shared == as[i].Shared {
			as[i].Advice, as[i].GrowsDown = k.Advice, k.GrowsDown
		}
	}
}

// For each Object that a process maps at home, its guest maps a memfd: the stand-in. So the host's
// kernel knows which area maps which part of which object, even after the guest has moved or split
// areas. The name of the memfd identifies the Object.
const standIn = "mosix-of:"

// StandInName returns the name of the memfd that is the stand-in for o.
func StandInName(o Object) string {
	return standIn + strconv.FormatUint(o.Dev, 16) + ":" + strconv.FormatUint(o.Inode, 10)
}

// AtHome converts areas that were read on a guest's host to their form at home. An area that maps a
// stand-in gets the Object for which the stand-in was made.
func AtHome(as []Area) {
	for i := range as {
		a := &as[i]
		if o, ok := StandsFor(a.Name); ok {
			a.Object, a.Name = o, ""
		}
	}
}

// StandsFor returns the Object of a stand-in, given the name of an area in /proc/PID/maps.
func StandsFor(name string) (o Object, ok bool) {
	name, ok = strings.CutPrefix(name, "/memfd:"+standIn)
	dev, inode, _ := strings.Cut(strings.TrimSuffix(name, " (deleted)"), ":")
	var err1, err2 error
	o.Dev, err1 = strconv.ParseUint(dev, 16, 64)
	o.Inode, err2 = strconv.ParseUint(inode, 10, 64)
	return o, ok && err1 == nil && err2 == nil && o != Object{}
}

// VDSOFile is the name of a memfd with a copy of home's vDSO. A guest maps it if the kernels of
// home and host differ. VDSOName is its name in /proc/PID/maps. A program that maps a file of that
// name cannot move.
const (
	VDSOFile = "mosix-vdso"
	VDSOName = "/memfd:" + VDSOFile + " (deleted)"
)
