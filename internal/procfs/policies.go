package procfs

import (
	"cmp"
	"maps"
	"strconv"
	"strings"

	"mosix/internal/image"
	"mosix/internal/mem"
)

// LocalPolicy is the name of MPOL_LOCAL. It is the only policy of an area that names no NUMA node.
const LocalPolicy = "local"

// Policies returns the NUMA policies that mbind has given to areas of process pid, by their starts.
// For any other area numa_maps shows the policy of the thread, and plain is the start of such an
// area, usually the vDSO. The result is nil in a kernel without NUMA. It is as slow as smaps.
func (fs FS) Policies(pid int, plain mem.Addr) map[mem.Addr]string {
	text, err := fs.Read(pid, "numa_maps")
	if err != nil {
		return nil
	}
	all := map[mem.Addr]string{}
	for line := range strings.Lines(string(text)) {
		start, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if at, err := strconv.ParseUint(start, 16, 64); err == nil {
			all[mem.Addr(at)] = policyIn(rest)
		}
	}
	ofThread := cmp.Or(all[plain], "default")
	maps.DeleteFunc(all, func(_ mem.Addr, policy string) bool { return policy == ofThread })
	return all
}

// policyIn returns the policy with which text begins.
func policyIn(text string) string {
	first, rest, _ := strings.Cut(text, " ")
	if first != "prefer" && first != "weighted" { // "prefer (many):0" and "weighted interleave:0" have two words
		return first
	}
	second, _, _ := strings.Cut(rest, " ")
	return first + " " + second
}

// AddPolicies adds the NUMA policies of process pid to the private areas of its layout l. The policy of
// shared memory belongs to its object, which stays at home.
func (fs FS) AddPolicies(pid int, l *Layout) {
	policies := fs.Policies(pid, l.VVar)
	if policies == nil {
		return
	}
	for i := range l.Areas {
		a := &l.Areas[i]
		if a.Shared {
			continue
		}
		switch policies[a.Start] {
		case "":
			a.Advice |= image.PolicyKnown
		case LocalPolicy:
			a.Advice |= image.PolicyKnown | image.LocalNode
		default:
			l.Special = true
		}
	}
}
