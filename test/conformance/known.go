package conformance

// fault is a case that is known to fail in some modes, and the reason.
type fault struct {
	modes []Mode
	why   string
}

var moved = []Mode{Moving}

// known lists all known faults by the names of their cases. Each of them must show, if necessary
// with slow moves (see provoke). When you fix one, remove its line.
var known = map[string]fault{
	"self/stat_counts_processor_time": {modes: moved, why: "/proc at home does not count CPU time used on other nodes, and no call can add to that count"},
	"self/others_see_the_process":     {modes: moved, why: "/proc shows a frozen process as stopped and traced, for some milliseconds: only ptrace gets its registers"},
}

// knownFault returns the line of case c, if it applies to mode.
func knownFault(c Case, mode Mode) (fault, bool) {
	f, ok := known[c.String()]
	for _, m := range f.modes {
		if ok && m == mode {
			return f, true
		}
	}
	return fault{}, false
}
