// Package release names the release that a program belongs to. Its one invariant: Number is the only
// place that says it, also for the packages.
package release

import "runtime/debug"

// Number is the release that this tree builds. The Makefile reads this line.
const Number = "0.6"

// Build describes the sources of a program.
type Build struct {
	Revision string // the commit; empty if the program was built without git
	Modified bool   // the tree had changes that were not committed
}

// This returns the Build of the running program.
func This() (b Build) {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

// Version returns a semantic version, such as v0.5.0+1a2b3c4d5e6f. By the commit in it, mosixctl doctor
// tells two builds of one release apart.
func (b Build) Version() string {
	const digits = 12
	v := "v" + Number + ".0"
	if b.Revision == "" {
		return v
	}
	v += "+" + b.Revision[:min(len(b.Revision), digits)]
	if b.Modified {
		v += ".dirty"
	}
	return v
}
