package workloads

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/lab"
	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/vm"
	"mosix/test/wait"
)

// user1 is the uid of the ordinary user on a machine with another kernel. It is the same as in a
// lab.
const user1 = 61001

// machine is a virtual machine with another kernel, used by its ordinary user.
type machine struct{ *vm.VM }

type machineRun struct{ *vm.Process }

func (machineRun) PID() int           { return 0 } // the program prints its PID itself
func (machineRun) Terminal() *os.File { return nil }

// request returns the request that runs args. LD_BIND_NOW binds functions at the start of the
// program. Otherwise their first call saves all registers, and a move to a processor with more
// registers is refused (see eligible.Wider).
func (m machine) request(args []string) vm.Request {
	return vm.Request{Args: append([]string{"/bin/sh", "-c", `exec "$@"`, "sh"}, args...), UID: user1, Dir: "/home/user1",
		Env: []string{"PATH=/bin", "HOME=/home/user1", "LANG=C", "LD_BIND_NOW=1"}}
}

// Start implements Place.
func (m machine) Start(args []string, terminal bool, out, complaints io.Writer) (Process, error) {
	if terminal {
		return nil, errors.New("a machine with another kernel has no terminals")
	}
	p, err := m.VM.Start(m.request(args), out, complaints)
	return machineRun{p}, err
}

// Output implements Place.
func (m machine) Output(args ...string) ([]byte, error) { return m.VM.Output(m.request(args)) }

// moveOf repeats its request at home until the process has moved. A move of a slow emulated machine
// may be given up, and then the process continues where it was.
func moveOf(m machine, pid int, to, home id.Node) error {
	target := string(to)
	if to == home {
		target = api.ToHome
	}
	for try := 0; ; try++ {
		b, err := m.Output("mosixctl", "migrate", fmt.Sprint(pid), target, "--json")
		var r api.MigrateResult
		if jerr := json.Unmarshal(b, &r); jerr != nil {
			return fmt.Errorf("mosixctl migrate %d %s in %s printed %q: %w", pid, target, home, b, err)
		}
		switch {
		case r.Result == api.ResultMoved, to == home && len(r.Refusals) == 1 && r.Refusals[0].What == "already-there":
			return nil
		case try < mostFailures && r.Result == api.ResultFailed, try < 20 && len(r.Refusals) == 1 && isMomentary(r.Refusals[0]):
			fmt.Printf("repeating the move of %d to %s: %s %v %s\n", pid, to, r.Result, r.Refusals, r.Error)
			time.Sleep(between)
		default:
			return fmt.Errorf("the move to %s: %s %v %s", to, r.Result, r.Refusals, r.Error)
		}
	}
}

// isMomentary reports whether a refusal holds only for a moment: the process is moving, or it is in its
// handler of SIGSEGV, which blocks that signal.
func isMomentary(r image.Refusal) bool {
	return r.What == "moving" || r.What == eligible.CPUFeature && strings.HasPrefix(r.Evidence, "SigBlk:")
}

// boot replaces a node of c, whose agent was stopped, by a machine with another kernel. It waits
// until the machine has seen the nodes near.
func boot(c *cluster.Cluster, node id.Node, kernel vm.Kernel, cpu string, files []string, near []id.Node) (*vm.VM, error) {
	n, err := c.Node(node)
	if err != nil {
		return nil, err
	}
	// The node's network interface becomes part of a bridge between the lab and the machine, and
	// the machine gets the node's address.
	const wire = "ip tuntap add tap0 mode tap && ip link add br0 type bridge && ip addr flush dev eth0 && ip link set eth0 master br0 && " +
		"ip link set tap0 master br0 && ip link set tap0 up && ip link set br0 up"
	if out, err := c.Shell(node, cluster.Root, "{ "+wire+"; } 2>&1"); err != nil {
		return nil, fmt.Errorf("connect the machine to the lab's network: %w\n%s", err, out)
	}
	init, err := c.HostPID(node, 1)
	if err != nil {
		return nil, err
	}
	bin, err := cluster.Programs()
	if err != nil {
		return nil, err
	}
	o := vm.Options{
		Kernel: kernel, Hostname: string(node), Address: n.Address + "/24", Tap: "tap0", NetNS: fmt.Sprintf("/proc/%d/ns/net", init),
		CPU: cpu, MiB: 1536,
		Programs: map[string]string{"/bin/mosixd": filepath.Join(bin, "mosixd"), "/bin/mosixctl": filepath.Join(bin, "mosixctl")},
		Files: map[string][]byte{
			"/etc/passwd":        fmt.Appendf(nil, "root:x:0:0:root:/:/bin/sh\nuser1:x:%d:%[1]d::/home/user1:/bin/sh\n", user1),
			"/etc/group":         fmt.Appendf(nil, "root:x:0:\nuser1:x:%d:\n", user1),
			"/etc/nsswitch.conf": []byte("passwd: files\ngroup: files\n"),
		},
		Start: []vm.Request{{Args: []string{"/bin/sh", "-c", fmt.Sprintf("mkdir -p /home/user1 && chown %d:%[1]d /home/user1 && chmod 1777 /dev/shm /tmp && chmod -R go= %s && "+
			"exec mosixd --config %[2]s/state/mosixd.toml", user1, lab.Root)}, Env: []string{"PATH=/bin"}, Dir: "/"}},
	}
	for _, f := range files {
		o.Programs["/bin/"+filepath.Base(f)] = f
	}
	for _, name := range []string{"sh", "true", "cat", "touch", "rm", "chown", "chmod", "mkdir"} {
		path, err := exec.LookPath(name)
		if err != nil {
			return nil, err
		}
		o.Programs["/bin/"+name] = path
	}
	config, err := os.ReadFile(c.ConfigFile(node))
	if err != nil {
		return nil, err
	}
	o.Files[lab.Root+"/state/mosixd.toml"] = config
	ids, err := filepath.Glob(filepath.Join(c.StateDir(node), "*"))
	if err != nil {
		return nil, err
	}
	for _, f := range ids {
		b, err := os.ReadFile(f)
		if err != nil {
			return nil, err
		}
		if filepath.Base(f) != "speed" { // speed is the measured speed of this machine's processor
			o.Files[lab.Root+"/state/id/"+filepath.Base(f)] = b
		}
	}
	v, err := vm.Boot(o, 5*time.Minute)
	if err != nil {
		return nil, err
	}
	// An emulated machine sometimes answers late, and other nodes suspect it for a moment. So each
	// node must only have been alive once.
	seen := map[id.Node]bool{}
	if _, ok := wait.Until(5*time.Minute, func() bool {
		var st api.Status
		b, err := v.Output(vm.Request{Args: []string{"/bin/mosixctl", "status", "--json"}, Dir: "/"})
		if err == nil && json.Unmarshal(b, &st) == nil {
			for _, n := range st.Nodes {
				seen[n.Name] = seen[n.Name] || n.State == api.NodeAlive
			}
		}
		return !slices.ContainsFunc(near, func(other id.Node) bool { return !seen[other] })
	}); !ok {
		b, err := v.Output(vm.Request{Args: []string{"/bin/mosixctl", "status"}, Dir: "/"})
		return nil, errors.Join(fmt.Errorf("%s does not see %v: %s\n%s", node, near, b, v.Console()), err, v.Down())
	}
	return v, nil
}
