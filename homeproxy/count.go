package homeproxy

import "slices"

// Classes lists the classes in the order of the documentation.
func Classes() []Class { return []Class{Guest, Home, Both, ComeHome, Refuse} }

// Text says where a call of class c runs.
func (c Class) Text() string {
	switch c {
	case Guest:
		return "on the host, without the agent: it uses only the guest's own memory and threads"
	case Home:
		return "in the shadow at home; the result travels back"
	case Both:
		return "answered by the host's agent, or both sides take part"
	case ComeHome:
		return "the process moves home, and makes the call there"
	}
	return "nowhere: home's kernel would refuse it too"
}

// Count is the number of calls of a class.
type Count struct {
	Class Class
	Calls int
	// Partly counts the calls of other classes that have this class for some arguments.
	Partly int
}

// Counts counts the calls in the table.
func Counts() []Count {
	out := make([]Count, 0, len(Classes()))
	for _, c := range Classes() {
		n := Count{Class: c}
		for i := range table {
			switch r := &table[i]; {
			case r.Class == c:
				n.Calls++
			case r.canBe(c):
				n.Partly++
			}
		}
		out = append(out, n)
	}
	return out
}

// canBe reports whether Classify returns c for some arguments.
func (r *Row) canBe(c Class) bool {
	return r.Class == c || slices.ContainsFunc(r.Rules, func(rule Rule) bool { return rule.Class == c }) ||
		slices.ContainsFunc(r.Subs, func(s Sub) bool { return s.Class == c })
}
