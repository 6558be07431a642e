package ferry

import (
	"fmt"
	"os"
	"sync"

	"mosix/homeproxy"
	"mosix/internal/id"
)

// EventsSuffix follows the name of the faults file. If a test has created that file, the agent appends the events of
// its machines to it.
const EventsSuffix = ".events"

// EventsBeside returns Env.Events for an agent with this faults file, which may be "".
func EventsBeside(faults string) func() (*os.File, error) {
	if faults == "" {
		return nil
	}
	return sync.OnceValues(func() (*os.File, error) { return os.OpenFile(faults+EventsSuffix, os.O_WRONLY|os.O_APPEND, 0) })
}

// Recorder returns the recorder for one end of a process that is away, or nil. end is "home" or "host".
func (e *Env) Recorder(end string, p id.Process, epoch id.Epoch) homeproxy.Recorder {
	if e.Events == nil {
		return nil
	}
	f, err := e.Events()
	if err != nil {
		return nil
	}
	name := fmt.Sprintf("%s/%d/%d/%d %s", p.Home, p.PID, p.Start, epoch, end)
	return func(e homeproxy.Event) { fmt.Fprintf(f, "%s %s %d %d %d\n", name, e.What, e.TID, e.Seq, e.N) }
}
