// Package eligible decides whether a process can move, and lists all reasons against a move. Its
// one invariant: the process is not disturbed in any way. Facts come from /proc, and from system
// calls that read only data in the kernel's memory. Nothing is traced, stopped or injected, none of
// the process's files is opened, and no file server is asked.
//
// Gather collects Facts. Judge and Unfit decide from these facts alone. A fact that cannot be read
// counts against the move.
//
// The checks have these limits:
//
//   - Processes that share memory with this one are found by their mappings, and by the descriptors
//     of their first thread. Only processes in this agent's /proc are searched. A descriptor that
//     is being passed through a socket, or that is open in a PID namespace above the agent's, is
//     not found. A process that cannot be read counts as one that shares memory, except PID 1.
//   - A process that shares the whole address space (vfork, CLONE_VM) is recognised by kcmp.
//     Options.Thorough compares all processes; otherwise only parent and children are compared.
//   - The checks cannot tell whether a process of root is dumpable, because its files in /proc
//     belong to root in both cases.
//   - Yama's ptrace_scope is ignored, because the agent traces, not the user. For the user the
//     kernel's other rules apply: same ids, no more capabilities, dumpable.
package eligible
