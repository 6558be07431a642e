package survive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// Patience is how long a check waits for something that must happen.
const Patience = 90 * time.Second

// Folder is the directory in the nodes' PATH with the files of testdata.
const Folder = "survive"

// diskFolder is beside Folder, and takes copies. The state of a lab is in /run, which is often in memory.
const diskFolder = "disk"

// Site is a lab with the programs of testdata.
type Site struct {
	*cluster.Cluster
	inits   map[id.Node]int // PIDs on the machine
	scratch string
	dirs    atomic.Int64

	mu    sync.Mutex
	moves map[moveKey]api.Move
	cuts  map[[2]id.Node]int // how many faults have cut each link
}

type moveKey struct {
	home  id.Node
	pid   id.HomePID
	cause string
	ended int64
}

var labs atomic.Int64

// Up creates a site. Its agents move nothing by themselves, unless o.Policy is set.
func Up(o lab.Options) (s *Site, err error) {
	s = &Site{inits: map[id.Node]int{}, moves: map[moveKey]api.Move{}, cuts: map[[2]id.Node]int{}}
	if s.scratch, err = os.MkdirTemp("/var/tmp", "mosix-survive-"); err != nil {
		return nil, err
	}
	folder, disk := filepath.Join(s.scratch, Folder), filepath.Join(s.scratch, diskFolder)
	o.Name = fmt.Sprintf("%s-%d-%d", o.Name, os.Getpid(), labs.Add(1))
	o.Bind = append(o.Bind, folder, disk)
	o.Policy, o.Protect = cmp.Or(o.Policy, "none"), cmp.Or(o.Protect, string(config.ProtectOn))
	if err = errors.Join(build(folder), os.Mkdir(disk, 0o755)); err == nil {
		s.Cluster, err = cluster.Up(o)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(s.scratch))
	}
	for _, n := range s.Nodes() {
		s.inits[n.Name], err = s.HostPID(n.Name, 1)
		if err = errors.Join(err, os.Mkdir(s.CopyDir(n.Name), 0o700), s.linkCopies(n.Name, filepath.Join(lab.Root, "bin", diskFolder, string(n.Name)))); err != nil {
			return nil, errors.Join(err, s.Down())
		}
	}
	if err := s.Record(); err != nil {
		return nil, errors.Join(err, s.Down())
	}
	return s, nil
}

// build copies testdata to folder, and compiles its C programs.
func build(folder string) error {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return err
	}
	data := filepath.Join(root, "test", "survive", "testdata")
	if err := os.CopyFS(folder, os.DirFS(data)); err != nil {
		return err
	}
	for _, name := range []string{"job", "rewriter"} {
		if err := cluster.Compile(filepath.Join(folder, name), "-O1", "-Wall", "-Wextra", "-Werror", "-pthread", filepath.Join(data, name+".c")); err != nil {
			return err
		}
	}
	return nil
}

// Down removes the site. It also reports a law that the events of its agents have broken, and their unexpected errors.
func (s *Site) Down() (err error) {
	if broken := s.Recording().Broken; len(broken) > 0 {
		err = errors.New(broken[0])
	}
	return errors.Join(err, s.CheckLogs(), s.Cluster.Down(), os.RemoveAll(s.scratch))
}

// CopyDir returns the directory of this machine in which the agent of a node keeps copies on disk.
func (s *Site) CopyDir(node id.Node) string {
	return filepath.Join(s.scratch, diskFolder, string(node))
}

// linkCopies makes the agent of a node use its directory dir for copies.
func (s *Site) linkCopies(node id.Node, dir string) error {
	link := filepath.Join(s.StateDir(node), "copies")
	return errors.Join(os.RemoveAll(link), os.Symlink(dir, link))
}

// Path returns the name on this machine of a node's file.
func (s *Site) Path(node id.Node, file string) string {
	return procfs.Default.Path(s.inits[node], "root", file)
}

// workDir is an empty directory for one program.
type workDir struct {
	as   lab.As // runs a program in it, with testdata in $TESTDATA
	path string // on this machine
}

// WorkRoot is the directory of a node below which programs run.
const WorkRoot = "/home/" + lab.DefaultUser

const testdata = lab.Root + "/bin/" + Folder

func (s *Site) newDir(node id.Node) (workDir, error) {
	dir := fmt.Sprintf("%s/%d", WorkRoot, s.dirs.Add(1))
	d := workDir{lab.As{User: lab.DefaultUser, Dir: dir, Env: []string{"TESTDATA=" + testdata}}, s.Path(node, dir)}
	return d, errors.Join(os.Mkdir(d.path, 0o755), os.Chown(d.path, lab.User1ID, lab.User1ID))
}

func (d workDir) file(name string) string { return filepath.Join(d.path, name) }
func (d workDir) touch(name string) error { return os.WriteFile(d.file(name), nil, 0o644) }

// size returns the length of a file, or 0 if it does not exist yet.
func (d workDir) size(name string) int64 {
	st, err := os.Stat(d.file(name))
	if err != nil {
		return 0
	}
	return st.Size()
}

// Process is a process of a node.
type Process struct {
	procfs.Stat      // with the PIDs of this machine
	Inner       int  // PID in its own namespace
	Nested      bool // it is a guest or a keeper
}

// Guest reports whether p is a guest.
func (p Process) Guest() bool { return p.Nested && p.Inner != 1 }

// Kill sends SIGKILL, and reports whether p was still there. It hits no later process with the same PID.
func (p Process) Kill() bool {
	handle, err := os.FindProcess(p.PID)
	if err != nil {
		return false
	}
	defer handle.Release()
	st, err := procfs.Default.Stat(p.PID)
	return err == nil && st.Start == p.Start && st.State != 'Z' && handle.Signal(syscall.SIGKILL) == nil
}

// Processes returns all processes of a node but its init, parents first.
func (s *Site) Processes(node id.Node) (list []Process) {
	init, err := procfs.Default.Status(s.inits[node])
	if err != nil {
		return nil // the node is down
	}
	for queue := []int{s.inits[node]}; len(queue) > 0; queue = queue[1:] {
		tids, _ := procfs.Default.Tasks(queue[0]) // a process can end at any time
		for _, tid := range tids {
			children, _ := procfs.Default.Children(queue[0], tid)
			for _, pid := range children {
				stat, err1 := procfs.Default.Stat(pid)
				status, err2 := procfs.Default.Status(pid)
				if err1 == nil && err2 == nil && stat.PPID == queue[0] {
					list = append(list, Process{Stat: stat, Inner: status.InnerPID(), Nested: len(status.NSPID) > len(init.NSPID)})
					queue = append(queue, pid)
				}
			}
		}
	}
	return list
}

// killGuest kills the guest with this PID on host, and reports whether it was there.
func (s *Site) killGuest(host id.Node, pid int) bool {
	return slices.ContainsFunc(s.Processes(host), func(p Process) bool { return p.Guest() && p.Inner == pid && p.Kill() })
}

// Cut cuts or restores a link. A link that was cut twice must be restored twice.
func (s *Site) Cut(a, b id.Node, cut bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	pair := [2]id.Node{min(a, b), max(a, b)}
	if cut {
		s.cuts[pair]++
	} else {
		s.cuts[pair]--
	}
	return s.Link(a, b, s.cuts[pair] > 0)
}

// Isolate cuts or restores all links of a node.
func (s *Site) Isolate(node id.Node, cut bool) (err error) {
	for _, n := range s.Nodes() {
		if n.Name != node {
			err = errors.Join(err, s.Cut(node, n.Name, cut))
		}
	}
	return err
}

// PowerOff ends all processes of a node. No packet tells the other nodes.
func (s *Site) PowerOff(node id.Node) error {
	if err := s.Isolate(node, true); err != nil {
		return err
	}
	return wait.Err("the end of all processes of "+string(node), func() bool {
		list := s.Processes(node)
		for _, p := range list {
			p.Kill()
		}
		return len(list) == 0
	})
}

// PowerOn starts a node after PowerOff, with an empty /run/mosix.
func (s *Site) PowerOn(node id.Node) error {
	return errors.Join(os.RemoveAll(s.Path(node, filepath.Dir(api.Socket))), s.Isolate(node, false), s.StartAgent(node))
}

// StartAgent starts the agent of a node, and waits until it answers.
func (s *Site) StartAgent(node id.Node) error {
	if err := wait.Err("the end of the agent of "+string(node), func() bool { a, err := s.Agent(node); return err == nil && !a.Running }); err != nil {
		return err
	}
	if _, err := s.AgentStart(node); err != nil {
		return err
	}
	return s.WaitAgent(node, Patience)
}

// where returns the node on which a process of n1 computes, or "" if the agent does not say it.
func (s *Site) where(pid int) id.Node {
	var l api.Location
	if s.Get("n1", fmt.Sprint("/v1/where?pid=", pid), &l) != nil {
		return ""
	}
	return l.Where
}

// send moves a process of n1 to host. It asks again after a refusal: the host may just have come back,
// or the process may be on its way home.
func (s *Site) send(ctx context.Context, pid int, host id.Node) error {
	for began := time.Now(); ; {
		r, err := s.Migrate("n1", cluster.User1, pid, string(host), "--alone")
		if err == nil && r.Result == api.ResultMoved || s.where(pid) == host {
			return nil
		}
		if time.Since(began) > Patience || !Sleep(ctx, 200*time.Millisecond) {
			return errors.Join(fmt.Errorf("process %d does not move to %s: %s %v %s", pid, host, r.Result, r.Refusals, r.Error), err)
		}
	}
}

// Sleep waits for d, and returns false if ctx ends before.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return ctx.Err() == nil
	}
}

// Collect notes the moves that the agent of home remembers. The next agent will not know them.
func (s *Site) Collect(home id.Node) error {
	var ms api.Moves
	if err := s.Mosixctl(home, cluster.Root, &ms, "moves"); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range ms.Moves {
		s.moves[moveKey{m.Home, m.PID, m.Cause, m.EndedUnixMS}] = m
	}
	return nil
}

// Moved returns the successful moves that Collect has noted, by cause.
func (s *Site) Moved() map[string][]api.Move {
	s.mu.Lock()
	defer s.mu.Unlock()
	by := map[string][]api.Move{}
	for _, m := range s.moves {
		if m.Result == api.ResultMoved {
			by[m.Cause] = append(by[m.Cause], m)
		}
	}
	return by
}

// takeovers returns how many takeovers n1 has reported.
func (s *Site) takeovers() (int, error) {
	err := s.Collect("n1")
	return len(s.Moved()[api.CauseTakeover]), err
}

// each calls do for all elements at the same time, and joins the errors.
func each[T any](list []T, do func(T) error) error {
	errs := make([]error, len(list))
	var wg sync.WaitGroup
	for i, x := range list {
		wg.Go(func() { errs[i] = do(x) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
