package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
)

// packetLimit is the maximum size of a message between the lab and an init, in bytes. A socket
// accepts about 200 KiB at once.
const packetLimit = 192 << 10

// Requests to an init. Each connection has one request. The connection of opExec stays open until
// the program has ended.
const (
	opInfo      = "info"
	opExec      = "exec"
	opAgent     = "agent" // start, stop or kill the agent, as request.Action says
	opLink      = "link"
	opStatus    = "status" // GET of a path at the agent's control socket
	opHostPID   = "host-pid"
	agentStart  = "start"
	agentStop   = "stop"
	agentKill   = "kill"
	exitNoEntry = 127 // exit status if the program does not exist, as in a shell
	exitNoExec  = 126 // exit status if the program cannot be executed
)

// request is a request of the lab to an init.
type request struct {
	Op     string       `json:"op"`
	Exec   *execRequest `json:"exec,omitempty"`
	Action string       `json:"action,omitempty"`
	Env    []string     `json:"env,omitempty"`
	Peer   string       `json:"peer,omitempty"` // IP address of the other node, for opLink
	Cut    bool         `json:"cut,omitempty"`
	Path   string       `json:"path,omitempty"`
	PID    int          `json:"pid,omitempty"` // PID on the node
	Signal int          `json:"signal,omitempty"`
}

// execRequest starts a program. Without TTY, the message also has its standard input, output and
// error.
type execRequest struct {
	Args []string `json:"args"` // empty: the user's shell
	User string   `json:"user"`
	Env  []string `json:"env,omitempty"`
	Dir  string   `json:"dir,omitempty"` // default: the user's home
	TTY  bool     `json:"tty,omitempty"`
	Rows uint16   `json:"rows,omitempty"`
	Cols uint16   `json:"cols,omitempty"`
}

// reply is the answer of an init. opExec gets two replies: when the program has started, and when
// it has ended.
type reply struct {
	Error string    `json:"error,omitempty"`
	Code  int       `json:"code,omitempty"` // exit status for Error, or of the program that has ended
	PID   int       `json:"pid,omitempty"`  // PID on the node; SCM_CREDENTIALS of the message has the PID on the machine
	Ended bool      `json:"ended,omitempty"`
	Info  *initInfo `json:"info,omitempty"`
	Body  []byte    `json:"body,omitempty"`
	HTTP  int       `json:"http,omitempty"`
}

// initInfo has the state of a node.
type initInfo struct {
	Agent agentInfo `json:"agent"`
	Cut   []string  `json:"cut,omitempty"` // addresses of nodes that are cut off from this one
}

// agentInfo is the state of a node's agent.
type agentInfo struct {
	Running bool   `json:"running"`
	PID     int    `json:"pid,omitempty"`   // PID on the node
	Ended   string `json:"ended,omitempty"` // how the last agent ended: "exit status 1", "signal: killed"
	Asked   bool   `json:"asked,omitempty"` // the last agent ended at the request of the lab
}

// conn is a connection for requests and replies, with one message in each packet. A message can
// also have descriptors and a PID, which the kernel translates between PID namespaces.
type conn struct{ *net.UnixConn }

// listen makes the socket init.sock at path.
func listen(path string) (*net.UnixListener, error) {
	l, err := net.ListenUnix("unixpacket", &net.UnixAddr{Name: path, Net: "unixpacket"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	return l, nil
}

func dial(path string) (conn, error) {
	c, err := net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: path, Net: "unixpacket"})
	if err != nil {
		return conn{}, err
	}
	raw, err := c.SyscallConn()
	if err == nil {
		var serr error
		err = raw.Control(func(fd uintptr) { serr = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_PASSCRED, 1) })
		err = errors.Join(err, serr)
	}
	if err != nil {
		_ = c.Close()
		return conn{}, err
	}
	return conn{c}, nil
}

// send sends v with files. If pid is above 0, it is sent as a credential, and the receiver gets the
// PID in its own namespace.
func (c conn) send(v any, pid int, files ...*os.File) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	if len(b) > packetLimit {
		return fmt.Errorf("the arguments and the environment have %d bytes, and the limit is %d", len(b), packetLimit)
	}
	var oob []byte
	if len(files) > 0 {
		fds := make([]int, len(files))
		for i, f := range files {
			fds[i] = int(rawFD(f)) // the caller keeps f open until send returns
		}
		oob = append(oob, syscall.UnixRights(fds...)...)
	}
	if pid > 0 {
		oob = append(oob, syscall.UnixCredentials(&syscall.Ucred{Pid: int32(pid)})...)
	}
	_, _, err = c.WriteMsgUnix(b, oob, nil)
	return err
}

var packets = sync.Pool{New: func() any { return new([packetLimit]byte) }}

// receive reads one message into v. At the end of the connection it returns io.EOF.
func (c conn) receive(v any) (files []*os.File, pid int, err error) {
	packet := packets.Get().(*[packetLimit]byte)
	defer packets.Put(packet)
	b := packet[:]
	oob := make([]byte, syscall.CmsgSpace(3*4)+syscall.CmsgSpace(syscall.SizeofUcred))
	n, on, _, _, err := c.ReadMsgUnix(b, oob)
	if n == 0 && (err == nil || errors.Is(err, io.EOF)) {
		// Linux first looks for a message, and then for the end of the connection
		// (unix_dgram_recvmsg). If a message and the end both arrive between these two checks, it
		// reports the end although a message is waiting. So try again.
		n, on, _, _, err = c.ReadMsgUnix(b, oob)
	}
	if err != nil {
		return nil, 0, err
	}
	if n == 0 {
		return nil, 0, io.EOF
	}
	msgs, err := syscall.ParseSocketControlMessage(oob[:on])
	if err != nil {
		return nil, 0, err
	}
	for _, m := range msgs {
		if cred, err := syscall.ParseUnixCredentials(&m); err == nil {
			pid = int(cred.Pid)
		}
		if fds, err := syscall.ParseUnixRights(&m); err == nil {
			for _, fd := range fds {
				// os.NewFile adds a descriptor to the poller if it is non-blocking, so reads from a
				// terminal can have a deadline. Files for programs keep their mode.
				files = append(files, os.NewFile(uintptr(fd), "passed"))
			}
		}
	}
	return files, pid, json.Unmarshal(b[:n], v)
}
