package control

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"
)

// maxConnsPerUser limits how many of the agent's descriptors one user can take. Root is not
// limited. Each process that waits for its own move keeps one connection.
const maxConnsPerUser = 1024

// Listener accepts connections and asks the kernel for the user of each.
type Listener struct {
	net.Listener
	identify func(net.Conn) (Asker, error)
	perUser  int

	mu    sync.Mutex
	conns map[uint32]int // number of open connections, by UID
}

// Listen creates the control socket at path, in a directory that only the agent's user can write.
// Every user of the machine may connect: the server checks each request. Listen replaces the stale
// socket of a dead agent, and fails if another agent answers.
func Listen(path string) (*Listener, error) {
	if err := makeDir(filepath.Dir(path)); err != nil {
		return nil, fmt.Errorf("control socket %s: %w", path, err)
	}
	if err := removeStale(path); err != nil {
		return nil, fmt.Errorf("control socket %s: %w", path, err)
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, fmt.Errorf("control socket %s: %w", path, err)
	}
	if err := os.Chmod(path, 0o666); err != nil {
		l.Close()
		return nil, fmt.Errorf("control socket %s: open it to all users: %w", path, err)
	}
	return Identify(l, peer, maxConnsPerUser), nil
}

// Identify returns a Listener that calls identify to find the user of each connection to l. Each
// user except root may have at most perUser connections.
func Identify(l net.Listener, identify func(net.Conn) (Asker, error), perUser int) *Listener {
	return &Listener{Listener: l, identify: identify, perUser: perUser, conns: map[uint32]int{}}
}

// AgentPID returns the PID of the agent that listens at socket. It is 0 if the agent is in a PID
// namespace that the caller cannot see.
func AgentPID(socket string) (int, error) {
	c, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	a, err := peer(c)
	return int(a.PID), err
}

// Free returns an error if another agent answers at path.
func Free(path string) error {
	if err := removeStale(path); err != nil {
		return fmt.Errorf("control socket %s: %w", path, err)
	}
	return nil
}

// makeDir creates dir so that every user may enter it, regardless of the umask. It does not change
// an existing directory.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

func removeStale(path string) error {
	fi, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case fi.Mode().Type() != fs.ModeSocket:
		return errors.New("the file is not a socket; remove it, or choose another run_dir")
	}
	c, err := net.DialTimeout("unix", path, time.Second)
	if err == nil {
		c.Close()
		return errors.New("another agent answers there; stop it first (systemctl stop mosixd), or choose another run_dir")
	}
	if !errors.Is(err, syscall.ECONNREFUSED) {
		return fmt.Errorf("find out whether another agent answers there: %w", err)
	}
	return os.Remove(path)
}

// Accept returns the next connection. It closes a connection if its user cannot be identified or
// has too many connections.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		a, err := l.identify(c)
		if err != nil || !l.enter(a.UID) {
			c.Close()
			continue
		}
		return &conn{Conn: c, asker: a, leave: sync.OnceFunc(func() { l.leave(a.UID) })}, nil
	}
}

func (l *Listener) enter(uid uint32) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if uid != 0 && l.conns[uid] >= l.perUser {
		return false
	}
	l.conns[uid]++
	return true
}

func (l *Listener) leave(uid uint32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.conns[uid]--; l.conns[uid] == 0 {
		delete(l.conns, uid)
	}
}

// conn is a connection that knows its asker.
type conn struct {
	net.Conn
	asker Asker
	leave func()
}

func (c *conn) Close() error {
	c.leave()
	return c.Conn.Close()
}

// peer returns the credentials of the other end of a unix socket (SO_PEERCRED).
func peer(c net.Conn) (Asker, error) {
	rc, err := c.(*net.UnixConn).SyscallConn()
	if err != nil {
		return Asker{}, err
	}
	var cred *syscall.Ucred
	var failed error
	err = rc.Control(func(fd uintptr) {
		cred, failed = syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED)
	})
	if err := errors.Join(err, failed); err != nil {
		return Asker{}, err
	}
	return Asker{UID: cred.Uid, GID: cred.Gid, PID: cred.Pid}, nil
}
