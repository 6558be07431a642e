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
	"self/stat_rounds_each_time_once": {modes: moved, why: "/proc/self/stat rounds the CPU time at home and that on other nodes separately"},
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
