package vm

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// patience ends each wait for a Debian machine. It is far longer than any step takes.
const patience = 10 * time.Minute

// Pair is a cluster of two machines with Debian, systemd, logind and only cgroup v2. Both have
// mosix from its package, and move processes only by command. A program of this machine cannot
// move to an emulated processor, so the other node is emulated too.
type Pair struct {
	Nodes [2]*Node
	dir   string
}

// Node is a machine of a Pair. It has the ordinary user user1, and one processor.
type Node struct {
	*VM  // nil while the power is off
	Name id.Node

	ctx     context.Context
	options Options
	past    string   // the console of earlier boots
	sleeper *Process // ends when the machine has woken up
}

// StartPair boots n1 and n2 with the named kernels of kernels.txt, installs the package of these
// sources, and makes a cluster. The lines toml are added to the configuration of both agents, and
// programs are copied to /usr/local/bin. The end of ctx ends all waits.
func StartPair(ctx context.Context, kernels [2]string, toml string, programs ...string) (_ *Pair, err error) {
	p := &Pair{}
	if p.dir, err = os.MkdirTemp("", "mosix-debian-"); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("%w\n%s", err, p.Logs(40)), p.Down())
		}
	}()
	if err := p.assemble(ctx, kernels, programs); err != nil {
		return nil, err
	}
	done := make(chan error)
	for _, n := range p.Nodes {
		go func() { done <- n.install(toml) }()
	}
	if err := errors.Join(<-done, <-done); err != nil {
		return nil, err
	}
	out, err := p.Nodes[0].Run("mosixctl cluster init; sync")
	if err == nil {
		_, err = p.Nodes[1].Run("echo " + regexp.MustCompile(`mosix-\S+`).FindString(out) + " | mosixctl cluster join; sync")
	}
	if err != nil {
		return nil, err
	}
	return p, p.Ready()
}

// assemble makes the disks, the package and the cable between the machines.
func (p *Pair) assemble(ctx context.Context, names [2]string, programs []string) error {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return err
	}
	bin, err := cluster.Programs()
	if err != nil {
		return err
	}
	c := exec.CommandContext(ctx, "sh", "-ec", `test/vm/fetch; test/vm/mkdebian; make -s -o build package BIN="$0" PACKAGES_DIR="$1" VERSION=1
		for node in n1 n2; do cp --sparse=always bin/debian.img "$1/$node"; done`, bin, p.dir)
	c.Dir = root
	if out, err := c.CombinedOutput(); err != nil {
		return fmt.Errorf("make the disks and the package: %w\n%s", err, out)
	}
	deb, err := os.ReadFile(filepath.Join(p.dir, "mosix_1_amd64.deb"))
	if err != nil {
		return err
	}
	kernels, err := Kernels()
	if err != nil {
		return err
	}
	cable, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socketpair", err)
	}
	for i := range p.Nodes {
		name := fmt.Sprint("n", i+1)
		p.Nodes[i] = &Node{Name: id.Node(name), ctx: ctx, options: Options{
			Hostname: name, Address: fmt.Sprintf("10.77.0.%d/24", i+1), Cable: os.NewFile(uintptr(cable[i]), "cable"),
			CPU: Emulated, MiB: 1024, Disk: filepath.Join(p.dir, name),
			Programs: map[string]string{}, Files: map[string][]byte{
				"/root/mosix.deb": deb,
				// The default of 5 s would be a time limit for an emulated machine.
				"/etc/systemd/logind.conf.d/slow.conf": []byte("[Login]\nInhibitDelayMaxSec=5min\n"),
			},
		}}
	}
	for i, n := range p.Nodes {
		k := slices.IndexFunc(kernels, func(k Kernel) bool { return k.Name == names[i] })
		if k < 0 {
			return fmt.Errorf("%w: none is called %s", ErrMissing, names[i])
		}
		n.options.Kernel = kernels[k]
		for _, file := range programs {
			n.options.Programs["/usr/local/bin/"+filepath.Base(file)] = file
		}
	}
	return nil
}

// Ready waits until each node knows that the other one is alive and takes guests.
func (p *Pair) Ready() error {
	for _, n := range p.Nodes {
		err := n.Await("two nodes that take guests", func() error {
			var st api.Status
			if err := n.Get("/v1/status", &st); err != nil {
				return err
			}
			if len(st.Nodes) != 2 || slices.ContainsFunc(st.Nodes, func(x api.Node) bool { return x.State != api.NodeAlive || x.TakesNoGuests }) {
				return fmt.Errorf("its status is %+v", st)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Logs returns the last lines of the journal of each machine, also of one whose power is off.
func (p *Pair) Logs(lines int) string {
	var b strings.Builder
	for _, n := range p.Nodes {
		if n != nil {
			all := slices.Collect(strings.Lines(n.Console()))
			fmt.Fprintf(&b, "--- %s, Linux %s:\n%s", n.Name, n.options.Kernel.Name, strings.Join(all[max(0, len(all)-lines):], ""))
		}
	}
	return b.String()
}

// Down kills the machines and removes their disks.
func (p *Pair) Down() (err error) {
	for _, n := range p.Nodes {
		if n != nil {
			err = errors.Join(err, n.PowerCut(), n.options.Cable.Close())
		}
	}
	return errors.Join(err, os.RemoveAll(p.dir))
}

const configFile = "/etc/mosix/mosixd.toml"

// install boots the machine for the first time, and installs the package.
func (n *Node) install(toml string) error {
	if err := n.PowerOn(); err != nil {
		return err
	}
	n.options.Programs, n.options.Files = nil, nil
	_, err := n.Run("dpkg -i /root/mosix.deb; cp " + configFile + " /root\n" + configure(toml))
	return err
}

// configure returns a script that writes the packaged configuration, with the lines toml at its end.
// The usual lease of a move would be a time limit for an emulated machine.
func configure(toml string) string {
	if !strings.Contains(toml, "policy =") {
		toml = "policy = 'none'\n" + toml
	}
	return "cat /root/mosixd.toml - >" + configFile + " <<'END'\nmove_lease = '1m'\n" + toml + "\nEND\n"
}

// Configure replaces the lines that were added to the configuration, and restarts the agent.
func (n *Node) Configure(toml string) error {
	_, err := n.Run(configure(toml) + "sync; systemctl restart mosixd")
	return err
}

// Console returns the output of the kernel and the journal, of all boots.
func (n *Node) Console() string {
	if n.VM == nil {
		return n.past
	}
	return n.past + n.VM.Console()
}

// Run runs shell commands as root until one fails, and returns their standard output without
// surrounding white space.
func (n *Node) Run(script string) (string, error) {
	return n.output(Request{Args: []string{"/bin/sh", "-ec", script}}, script)
}

// Get decodes the agent's answer for a route of its control socket. On an emulated processor that
// takes far less time than a start of mosixctl.
func (n *Node) Get(route string, result any) error {
	out, err := n.output(Request{Get: route}, "GET "+route)
	if err != nil {
		return err
	}
	return json.Unmarshal([]byte(out), result)
}

// output executes r, and returns its output. Errors call it what.
func (n *Node) output(r Request, what string) (string, error) {
	var out, complaints bytes.Buffer
	p, err := n.start(r, &out, &complaints)
	if err != nil {
		return "", err
	}
	if err := n.wait(p.done, "the end of "+what); err != nil {
		return "", err
	}
	status, err := p.Wait()
	if err == nil && status != 0 {
		err = fmt.Errorf("%s: %s: status %d: %s%s", n.Name, what, status, out.Bytes(), complaints.Bytes())
	}
	return strings.TrimSpace(out.String()), err
}

// Login starts a command as user1, in a new session of logind, and with random addresses.
func (n *Node) Login(command string, out, complaints io.Writer) (*Process, error) {
	return n.start(Request{Args: []string{"/usr/sbin/runuser", "--login", "user1", "--command", "exec setarch x86_64 " + command}}, out, complaints)
}

func (n *Node) start(r Request, out, complaints io.Writer) (*Process, error) {
	if n.VM == nil {
		return nil, fmt.Errorf("the power of %s is off", n.Name)
	}
	r.Env, r.Dir = []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin", "LANG=C"}, "/"
	return n.Start(r, out, complaints)
}

// Await repeats check until it returns nil. what names the awaited state.
func (n *Node) Await(what string, check func() error) error {
	var err error
	wait.Until(patience, func() bool {
		err = check()
		return err == nil || n.ctx.Err() != nil
	})
	if err != nil {
		return fmt.Errorf("%s waited in vain for %s: %w", n.Name, what, err)
	}
	return nil
}

func (n *Node) wait(done <-chan struct{}, what string) error {
	select {
	case <-done:
		return nil
	case <-n.ctx.Done():
		return n.ctx.Err()
	case <-time.After(patience):
		return fmt.Errorf("%s waited in vain for %s", n.Name, what)
	}
}

// Suspend asks logind to suspend the machine to RAM, and returns when it is asleep. Wake ends that.
func (n *Node) Suspend() error { return n.sleepBy("systemctl suspend") }

// SuspendAtOnce is like Suspend, but goes straight to the kernel, so no program gets notice.
func (n *Node) SuspendAtOnce() error { return n.sleepBy("echo mem >/sys/power/state") }

func (n *Node) sleepBy(command string) (err error) {
	const count = "$(cat /sys/power/suspend_stats/success)"
	script := fmt.Sprintf("old=%s; %s; while [ %[1]s = $old ]; do sleep 1; done", count, command)
	if n.sleeper, err = n.start(Request{Args: []string{"/bin/sh", "-ec", script}}, io.Discard, io.Discard); err != nil {
		return err
	}
	return n.Await("sleep", func() error {
		asleep, err := n.asleep()
		if err == nil && !asleep {
			return errors.New("the machine runs")
		}
		return err
	})
}

// Wake wakes the machine, and returns when its programs run. Until then its serial port loses requests.
func (n *Node) Wake() error {
	if err := n.wake(); err != nil {
		return err
	}
	return n.wait(n.sleeper.done, "the end of its sleep")
}

// PowerOff shuts the machine down in an orderly way, and returns when it is off.
func (n *Node) PowerOff() error {
	if _, err := n.start(Request{Args: []string{"/usr/bin/systemctl", "poweroff"}}, io.Discard, io.Discard); err != nil {
		return err
	}
	return errors.Join(n.wait(n.lost, "the end of its shutdown"), n.PowerCut())
}

// PowerCut kills qemu. The disk stays as it is.
func (n *Node) PowerCut() error {
	v := n.VM
	if v == nil {
		return nil
	}
	n.past, n.VM = n.Console(), nil
	return v.Down()
}

// PowerOn boots a machine whose power is off, and returns when systemd has started all services.
func (n *Node) PowerOn() (err error) {
	n.VM, err = Boot(n.options, patience)
	return err
}

// PowerOnWithTwoCPUs is like PowerOn, but adds an offline processor until the power is off again. The
// machine must not sleep with it. After a wakeup, qemu 7.2 can leave that processor spinning in the
// firmware, which makes the first one many times slower.
func (n *Node) PowerOnWithTwoCPUs() (err error) {
	o := n.options
	o.CPUs = 2
	n.VM, err = Boot(o, patience)
	return err
}
