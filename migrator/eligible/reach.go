package eligible

// Reach says to which processors a home lets its processes move, among those that can run them.
type Reach uint8

const (
	// ReachSameBits is the default: processors that compute the same results, and any for portable programs.
	ReachSameBits Reach = iota
	ReachOwnKind        // the key same_processor
	ReachMixed          // the key mixed_processors
)

// The results of Bars. In the status of a node, they stand in place of the result of Closed.
const (
	OtherKind   = "same_processor"
	OtherVendor = "other_vendor"   // RCPPS, RSQRTPS and the functions of x87 give other last bits
	NoFaulting  = "cpuid_faulting" // CPUID would describe the host
)

// Bars returns why r keeps a process from moving between two processors, or "".
func (r Reach) Bars(from, to CPU, portable bool) string {
	switch {
	case from.Kind() == to.Kind():
		return ""
	case r == ReachOwnKind:
		return OtherKind
	case r == ReachMixed, portable:
		return ""
	case from.Vendor != to.Vendor:
		return OtherVendor
	case !to.TrapsCPUID:
		return NoFaulting
	}
	return ""
}

// Closed is like the function Closed, but also returns what Bars has against an ordinary program.
func (r Reach) Closed(from, to CPU) []string {
	bar := r.Bars(from, to, false)
	closed := Closed(from, to)
	if bar == OtherKind || bar != "" && len(closed) == 0 {
		return []string{bar}
	}
	return closed
}

// OpenToPortable reports whether programs that were started by mosixctl run --portable move between two processors.
func (r Reach) OpenToPortable(from, to CPU) bool {
	return r.Bars(from, to, true) == "" && PortableMoves(from, to)
}

// FaultingOpens reports whether ordinary programs would move if the host had CPUID faulting.
func (r Reach) FaultingOpens(from, to CPU) bool {
	to.TrapsCPUID = true
	return len(r.Closed(from, to)) == 0
}

// Remedy says how a user opens a pair that Bars has closed with OtherVendor or NoFaulting.
const Remedy = "start the program with mosixctl run --portable, or set mixed_processors = true"

// WhyBarred turns a result of Bars into words. It returns "" for any other text.
func WhyBarred(bar string) string {
	switch bar {
	case OtherKind:
		return "home has same_processor = true"
	case OtherVendor:
		return "another vendor's processor can compute other last bits"
	case NoFaulting:
		return "another model without CPUID faulting can change results"
	}
	return ""
}
