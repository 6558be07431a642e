// Package homeproxy describes every system call of linux/amd64: its arguments, where it runs, and
// how it travels to the shadow and back. Its one invariant: the table is the only source of these
// facts. A guest's seccomp filter, the dispatcher's classes, the copying of arguments and
// docs/syscalls.md all derive from the same rows. So the filter never allows a call that the
// dispatcher would treat differently.
//
//	host                                                     home
//	Call.Gather   reads the guest's memory once   Request →  Lay        copies it into the slot
//	                                                         (the stub makes the call)
//	Call.Scatter  writes the outputs to the guest ← Result   Collect    reads the slot's outputs
//
// Gather and Lay walk the row with the same code, builder.describe. Gather reads guest memory, and
// Lay reads the request and rewrites every pointer; neither trusts the other. A call that a row
// cannot express gets the class ComeHome; its arguments are never guessed.
package homeproxy
