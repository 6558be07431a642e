package image

import (
	"strconv"
	"strings"
)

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
