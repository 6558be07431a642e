// Package probe makes the small programs that mosixctl bench measures. Its one invariant: a program
// is an ordinary ELF program with one thread and no library, which knows nothing of mosix. So no
// language runtime or second thread affects a measurement.
//
// A program reads requests from its standard input and writes the answers to its standard output:
//
//	p := probe.New()
//	calls := p.Calls(probe.Call{Nr: syscall.SYS_GETPPID, Low: 1, High: math.MaxInt32})
//	err := p.Save("/tmp/probe", 0)
//	run, err := probe.Start(ctx, "/tmp/probe")
//	a, err := run.Do(calls, 1000, 0) // a.Times has the duration of each repetition
//	run.End()
package probe
