package ferry

import (
	"fmt"
	"os"
	"sync"

	"mosix/homeproxy"
	"mosix/internal/id"
)

// EventsEnv names a file to which an agent appends the events of its machines, for tests. The file must exist.
const EventsEnv = "MOSIX_EVENTS"

var eventsFile = sync.OnceValues(func() (*os.File, error) { return os.OpenFile(os.Getenv(EventsEnv), os.O_WRONLY|os.O_APPEND, 0) })

// Recorder returns the recorder for one end of a process that is away, or nil. end is "home" or "host".
func Recorder(end string, p id.Process, epoch id.Epoch) homeproxy.Recorder {
	f, err := eventsFile()
	if err != nil {
		return nil
	}
	return func(e homeproxy.Event) {
		fmt.Fprintf(f, "%s/%d/%d/%d %s %s %d %d %d\n", p.Home, p.PID, p.Start, epoch, end, e.What, e.TID, e.Seq, e.N)
	}
}
