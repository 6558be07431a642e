package vm

import (
	"encoding/json"
	"io"
	"sync"
)

// Request is a request to the machine. Requests are JSON objects, one per line, on the second
// serial port.
type Request struct {
	ID     int
	Args   []string // program to start, with its arguments
	Get    string   // instead of Args: a route of the agent's control socket, whose answer is the output
	UID    int      // user and group of the program
	Dir    string
	Env    []string
	Signal int // if not 0, the signal is sent to the process group of the program with this ID
}

// Reply has a part of a program's output, or its end.
type Reply struct {
	ID       int // 0: the machine is ready, or cannot start if Error is set
	Out, Err []byte
	Ended    bool
	Status   int // like a shell's $?
	Error    string
}

// Line sends and receives JSON objects over a serial port.
type Line struct {
	mu  sync.Mutex
	out *json.Encoder
	in  *json.Decoder
}

// NewLine returns a Line over rw, which must not change any byte.
func NewLine(rw io.ReadWriter) *Line {
	return &Line{out: json.NewEncoder(rw), in: json.NewDecoder(rw)}
}

// Send sends a Request or a Reply.
func (l *Line) Send(v any) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.out.Encode(v)
}

// Receive waits for the next object.
func (l *Line) Receive(v any) error { return l.in.Decode(v) }

// Setup is the content of SetupFile, which the init program reads.
type Setup struct {
	Hostname string
	Address  string // of eth0, with its prefix length: 10.0.0.3/24; empty: there is no eth0
	Modules  []string
	Start    []Request // programs to start at boot
	// Disk makes the init program hand the machine over to the systemd of the disk. The program
	// then runs as a service.
	Disk bool
}

// Paths that the init program uses.
const (
	SetupFile  = "/etc/vm.json"
	ModuleDir  = "/lib/modules"
	ControlTTY = "/dev/ttyS1"
	DiskFiles  = "/for-disk" // directory whose content is copied to the disk
	InitOnDisk = "/usr/local/sbin/vm-init"
)
