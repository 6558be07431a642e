package lab

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"mosix/internal/cgroup"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab/link"
)

// Options describes the lab to make.
type Options struct {
	Name  string // default: "lab"
	Nodes int    // 1 to 254; default: 2

	CPUs   []float64 // CPU quota: one value for all nodes, or one for each; 0: no limit
	Memory uint64    // limit per node in bytes; 0: no limit

	Link string // profile of the link between each node and the switch (see link.Profile); "": no limits

	Policy   string                    // balancing policy; "": the default of mosixd
	Protect  string                    // on, strict or off; "": the default of mosixd
	Period   time.Duration             // how often nodes balance; 0: the default of mosixd
	Clock    map[id.Node]time.Duration // shift of the clock that a node's agent reads
	Drift    map[id.Node]int           // how fast this clock runs, in ppm above normal
	LogLevel string                    // log level of the agents; "": the default of mosixd
	Bind     []string                  // files and directories to add to the first directory of PATH
	Mosixctl string                    // program for the nodes' init, also added to PATH; default: the running program
	Mosixd   string                    // path of the agent program; default: next to Mosixctl
	AgentEnv []string                  // additional environment of the agents, for their first start
	Keep     []*os.File                // up to three files that the init of each node keeps open

	Configure func(node id.Node, c *config.Config) // hook to change a node's configuration before it is written

	NoAgents bool          // do not start the agents
	NoWait   bool          // do not wait until the agents know each other
	Patience time.Duration // how long to wait until the agents know each other; default: a minute

	Cancel   <-chan struct{}   // closing this channel makes Up stop and remove the lab
	Progress func(line string) // called with a line for each step
}

// Up makes a lab and starts its agents. The lab keeps running after the caller has ended, until
// Down. If Up fails, it removes everything that it has made.
func Up(o Options) (*Lab, error) {
	if err := o.complete(); err != nil {
		return nil, fmt.Errorf("lab up: %w", err)
	}
	l := &Lab{rec: record{Name: o.Name, Created: time.Now().UTC(), Policy: o.Policy}}
	// Mkdir also keeps two processes from making the same lab.
	if err := mkdirBelow(l.Dir(), 0o700); errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("lab up: there is already a lab %q, running or left over; remove it with mosixctl lab down --lab %s, or choose another --name", o.Name, o.Name)
	} else if err != nil {
		return nil, fmt.Errorf("lab up: %w", err)
	}
	if err := l.build(o); err != nil {
		return nil, fmt.Errorf("lab up: %w", errors.Join(err, l.Down()))
	}
	return l, nil
}

// mkdirBelow makes dir, and its parent if necessary. It retries, because Down of another lab may
// remove the parent at any time.
func mkdirBelow(dir string, mode fs.FileMode) error {
	for tries := 10; ; tries-- {
		if err := os.Mkdir(filepath.Dir(dir), 0o755); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if err := os.Mkdir(dir, mode); !errors.Is(err, fs.ErrNotExist) || tries == 0 {
			return err
		}
	}
}

func (o *Options) complete() error {
	if err := checkRoot(); err != nil {
		return err
	}
	o.Name = cmp.Or(o.Name, DefaultName)
	if err := checkName(o.Name); err != nil {
		return err
	}
	o.Nodes = cmp.Or(o.Nodes, 2)
	if o.Nodes < 1 || o.Nodes > maxNodes {
		return fmt.Errorf("%d nodes: want 1 to %d", o.Nodes, maxNodes)
	}
	if o.Memory > 0 && o.Memory < leastMemory {
		return fmt.Errorf("a memory limit of %d bytes: want at least %d MiB; a number without a unit is in bytes", o.Memory, leastMemory>>20)
	}
	if len(o.CPUs) > 1 && len(o.CPUs) != o.Nodes {
		return fmt.Errorf("%d CPU quotas for %d nodes: want one for all, or one for each", len(o.CPUs), o.Nodes)
	}
	for _, c := range o.CPUs {
		if !(c == 0 || c >= 0.01) { // written this way to refuse NaN too
			return fmt.Errorf("a quota of %g CPUs: want 0.01 or more, or 0 for none", c)
		}
	}
	for _, n := range slices.Concat(slices.Collect(maps.Keys(o.Clock)), slices.Collect(maps.Keys(o.Drift))) {
		if !o.has(n) {
			return fmt.Errorf("a clock for node %q, which does not exist: want n1 to %s", n, nodeName(o.Nodes-1))
		}
	}
	if _, err := link.Profile(o.Link); err != nil {
		return err
	}
	o.Patience = cmp.Or(o.Patience, time.Minute)
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
	return o.findPrograms()
}

func (o *Options) has(n id.Node) bool {
	for i := range o.Nodes {
		if nodeName(i) == n {
			return true
		}
	}
	return false
}

func (o *Options) findPrograms() error {
	if o.Mosixctl == "" {
		exe, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find the running program: %w", err)
		}
		o.Mosixctl = exe
	}
	var err error
	if o.Mosixctl, err = filepath.Abs(o.Mosixctl); err != nil {
		return err
	}
	o.Mosixd = cmp.Or(o.Mosixd, filepath.Join(filepath.Dir(o.Mosixctl), "mosixd"))
	if _, err := os.Stat(o.Mosixd); err != nil && !o.NoAgents {
		return fmt.Errorf("find mosixd: %w; build it in the directory of mosixctl, or give its path with --mosixd", err)
	}
	names := map[string]string{"mosixd": "the agent", "mosixctl": "mosixctl"}
	for i, b := range o.Bind {
		if o.Bind[i], err = filepath.Abs(b); err != nil {
			return err
		}
		if st, err := os.Stat(b); err != nil {
			return fmt.Errorf("bind a file: %w", err)
		} else if !st.Mode().IsRegular() && !st.IsDir() {
			return fmt.Errorf("bind %s: it is neither a file nor a directory", b)
		}
		base := filepath.Base(o.Bind[i])
		if other, taken := names[base]; taken {
			return fmt.Errorf("bind %s: the name %s is taken by %s", b, base, other)
		}
		names[base] = b
	}
	return nil
}

func (l *Lab) build(o Options) error {
	h, err := cgroup.Find()
	if err != nil {
		return err
	}
	for i := range o.Nodes {
		n := Node{Name: nodeName(i), Address: nodeAddress(i), Memory: o.Memory, ClockSkew: o.Clock[nodeName(i)], ClockDrift: o.Drift[nodeName(i)]}
		switch len(o.CPUs) {
		case 0:
		case 1:
			n.CPUs = o.CPUs[0]
		default:
			n.CPUs = o.CPUs[i]
		}
		if err := makeCgroups(h, o.Name, &n); err != nil {
			return err
		}
		l.rec.Nodes = append(l.rec.Nodes, n)
	}
	if err := l.writeState(o); err != nil {
		return err
	}
	hub, err := newHub()
	if err != nil {
		return err
	}
	defer hub.close()
	for _, n := range l.rec.Nodes {
		select {
		case <-o.Cancel:
			return errors.New("interrupted")
		default:
		}
		if err := l.startNode(n, o, hub); err != nil {
			return fmt.Errorf("make node %s: %w", n.Name, err)
		}
		o.Progress(fmt.Sprintf("%s is up at %s", n.Name, n.Address))
	}
	if err := l.shapeAll(o.Link); err != nil {
		return fmt.Errorf("make %s links: %w", o.Link, err)
	}
	if o.NoAgents {
		return nil
	}
	for _, n := range l.rec.Nodes {
		if _, err := l.AgentStart(n.Name, o.AgentEnv...); err != nil {
			return err
		}
	}
	if o.NoWait {
		return nil
	}
	o.Progress("waiting until the agents know each other")
	return l.WaitReady(o.Patience, o.Cancel)
}

// startNode starts the init of n in new namespaces. It sends the initSpec only after it has written
// init.json. An init that gets no initSpec exits. So if this program is killed, Down knows every
// init that still runs.
func (l *Lab) startNode(n Node, o Options, h *hub) error {
	listener, err := listen(initSocket(o.Name, n.Name))
	if err != nil {
		return err
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		return err
	}
	defer socket.Close()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socketpair", err)
	}
	ours, theirs := os.NewFile(uintptr(pair[0]), "setup"), os.NewFile(uintptr(pair[1]), "setup")
	defer ours.Close()
	defer theirs.Close()
	log, err := os.OpenFile(initLogFile(o.Name, n.Name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()

	cmd := exec.Command(o.Mosixctl, InitCommand, o.Name, string(n.Name)) // the last two arguments only serve to label the init in ps
	cmd.Env = []string{"PATH=" + searchPath, "HOME=/"}
	cmd.Dir = "/"
	cmd.Stdout, cmd.Stderr = log, log
	cmd.ExtraFiles = []*os.File{socket, theirs, h.file}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid: true,
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID | syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS |
			syscall.CLONE_NEWIPC,
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start its init in new namespaces (needs CAP_SYS_ADMIN): %w", err)
	}
	go func() { _ = cmd.Wait() }() // reap the init if it ends before this program; init.log says why it ended
	theirs.Close()
	st, err := procfs.Default.Stat(cmd.Process.Pid)
	if err != nil {
		return fmt.Errorf("read the start time of its init: %w", err)
	}
	if err := writeJSON(initRecFile(o.Name, n.Name), initRecord{PID: cmd.Process.Pid, Start: st.Start}); err != nil {
		return err
	}
	if err := h.plug(string(n.Name), cmd.Process.Pid); err != nil {
		return err
	}
	fc, err := net.FileConn(ours)
	if err != nil {
		return err
	}
	c := conn{fc.(*net.UnixConn)}
	defer c.Close()
	spec := initSpec{Lab: o.Name, Dir: nodeDir(o.Name, n.Name), Node: n, Binds: o.binds()}
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		return err
	}
	if err := c.send(spec, 0, o.Keep...); err != nil {
		return fmt.Errorf("send the description of the node to its init: %w", err)
	}
	var r reply
	if _, _, err := c.receive(&r); err != nil {
		return fmt.Errorf("its init ended early: %w; its log ends:\n%s", err, tail(initLogFile(o.Name, n.Name)))
	}
	if r.Error != "" {
		return errors.New(r.Error)
	}
	return nil
}

// binds returns the files for the first directory of the nodes' PATH.
func (o Options) binds() []bindFile {
	b := []bindFile{{Path: o.Mosixctl, Name: "mosixctl"}}
	if _, err := os.Stat(o.Mosixd); err == nil || !o.NoAgents {
		b = append(b, bindFile{Path: o.Mosixd, Name: "mosixd"})
	}
	for _, path := range o.Bind {
		b = append(b, bindFile{Path: path, Name: filepath.Base(path)})
	}
	return b
}
