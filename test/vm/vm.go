package vm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"mosix/test/cluster"
)

const qemu = "qemu-system-x86_64"

// Options describe a machine.
type Options struct {
	Kernel   Kernel
	Hostname string
	Address  string            // with its prefix length; empty without a network card
	Tap      string            // network device of the host to which the card is connected; empty: no card
	Programs map[string]string // files of this machine by their names in the new one; libraries of programs are added
	Files    map[string][]byte
	Start    []Request // programs to start at boot
	CPU      string    // CPU model of qemu
	MiB      int
	NetNS    string   // path of the network namespace that contains Tap
	Cable    *os.File // instead of Tap: a datagram socket that carries the frames of the card
	CPUs     int      // 0: one; the others are offline at first
	// Disk is a raw ext4 image with systemd, which the machine boots and changes. Programs and Files
	// are copied to it. Empty: the machine has only those, and no systemd.
	Disk string
	// OwnTime advances the machine's clocks by 1 ns for each instruction. Its programs then see the
	// same speed on any host. Such a machine cannot join nodes that run in real time.
	OwnTime bool
}

// Emulated is a CPU model that is the same on every machine, because it has no AVX. Without cx16,
// Linux uses another path through its memory allocator: qemu sometimes faults in the normal one.
const Emulated = "SandyBridge,-rdtscp,-avx,-cx16"

// commandLine is that of the kernel. An emulated processor does not speculate, and page-table isolation
// would make qemu empty its TLB at each system call. Without tsc=reliable, the kernel of a slow
// machine changes to a clock that is slower to read. Emulated processors wait long for each other on a busy
// machine, so only the first one is online. For cx16 see Emulated.
const commandLine = "console=ttyS0 quiet panic=-1 net.ifnames=0 mitigations=off tsc=reliable maxcpus=1 clearcpuid=cx16"

// forSystemd is added for a machine with a disk. qemu translates a library again for each address
// that it gets, so addresses are not random during the boot.
const forSystemd = " norandmaps cgroup_no_v1=all systemd.journald.forward_to_console=1"

// VM is a running machine.
type VM struct {
	dir   string
	proc  *exec.Cmd
	leash io.Closer // qemu ends when it is closed, which also happens when this process ends
	ended chan struct{}
	lost  chan struct{} // closed when the serial port to the machine has ended
	line  *Line
	conn  net.Conn

	mu    sync.Mutex
	last  int
	procs map[int]*Process
	dead  error
}

// Boot starts a machine and waits until it accepts requests, at most for the time patience.
func Boot(o Options, patience time.Duration) (v *VM, err error) {
	dir, err := os.MkdirTemp("", "mosix-vm-")
	if err != nil {
		return nil, err
	}
	v = &VM{dir: dir, procs: map[int]*Process{}, ended: make(chan struct{}), lost: make(chan struct{})}
	defer func() {
		if err != nil {
			err = fmt.Errorf("start a machine with kernel %s: %w\n%s", filepath.Base(o.Kernel.Image), err, v.Console())
			err = errors.Join(err, v.Down())
			v = nil
		}
	}()
	initrd := filepath.Join(dir, "initrd")
	if err := writeTree(o, initrd); err != nil {
		return v, err
	}
	control := filepath.Join(dir, "control")
	l, err := net.Listen("unix", control)
	if err != nil {
		return v, err
	}
	defer l.Close()
	args := []string{"-c", `"$@" & cat; kill -9 $!; wait`, "sh"}
	if o.Tap != "" {
		args = append(args, "nsenter", "--net="+o.NetNS)
	}
	line := commandLine
	if o.Disk != "" {
		line += forSystemd
	}
	// Emulated agents are slow, and other agents would time out. So qemu gets a higher priority.
	args = append(args, "nice", "-n", "-10", qemu, "-accel", "tcg", "-cpu", o.CPU, "-m", fmt.Sprint(o.MiB), "-smp", fmt.Sprint(max(o.CPUs, 1)), "-display", "none", "-no-reboot", "-nodefaults",
		"-kernel", o.Kernel.Image, "-initrd", initrd, "-append", line,
		"-serial", "file:"+v.console(), "-serial", "unix:"+control, "-qmp", "unix:"+v.monitor()+",server=on,wait=off")
	if o.OwnTime {
		args = append(args, "-icount", "shift=0")
	}
	v.proc = exec.Command("sh", append(args, o.devices()...)...)
	if o.Cable != nil {
		v.proc.ExtraFiles = []*os.File{o.Cable}
	}
	if v.leash, err = v.proc.StdinPipe(); err != nil {
		return v, err
	}
	var said bytes.Buffer
	v.proc.Stdout, v.proc.Stderr = &said, &said
	if err := v.proc.Start(); err != nil {
		v.leash = nil
		return v, err
	}
	go func() {
		defer close(v.ended)
		_ = v.proc.Wait() // Down kills it
	}()
	if err := l.(*net.UnixListener).SetDeadline(time.Now().Add(patience)); err != nil {
		return v, err
	}
	if v.conn, err = l.Accept(); err != nil {
		v.leash.Close()
		<-v.ended
		return v, fmt.Errorf("qemu did not open its serial port: %w; it printed: %s", err, said.Bytes())
	}
	v.line = NewLine(v.conn)
	if err := v.conn.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return v, err
	}
	var first Reply
	if err := v.line.Receive(&first); err != nil {
		return v, fmt.Errorf("the machine did not start within %v: %w", patience, err)
	}
	if first.Error != "" {
		return v, errors.New(first.Error)
	}
	if err := v.conn.SetReadDeadline(time.Time{}); err != nil {
		return v, err
	}
	go v.receive()
	return v, nil
}

// devices returns the arguments of qemu for the network card and the disk.
func (o Options) devices() (args []string) {
	const card = "virtio-net-pci,netdev=net,romfile="
	switch {
	case o.Tap != "":
		args = []string{"-netdev", "tap,id=net,script=no,downscript=no,ifname=" + o.Tap, "-device", card}
	case o.Cable != nil:
		sum := crc32.ChecksumIEEE([]byte(o.Hostname)) // qemu gives all machines the same MAC address
		mac := net.HardwareAddr(binary.BigEndian.AppendUint32([]byte{0x52, 0x54}, sum))
		args = []string{"-netdev", "socket,id=net,fd=3", "-device", card + ",mac=" + mac.String()}
	}
	if o.Disk != "" { // Debian's cloud kernels need no module for NVMe
		args = append(args, "-drive", "id=disk,if=none,format=raw,cache=unsafe,file="+o.Disk, "-device", "nvme,drive=disk,serial=disk")
	}
	return args
}

func writeTree(o Options, to string) error {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return err
	}
	init := filepath.Join(filepath.Dir(to), "init")
	build := exec.Command("go", "build", "-o", init, "./test/vm/init")
	build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the init: %w\n%s", err, out)
	}
	t := newTree()
	if err := t.copy(init, "/init"); err != nil {
		return err
	}
	s := Setup{Hostname: o.Hostname, Address: o.Address, Start: o.Start, Disk: o.Disk != ""}
	for _, m := range o.Kernel.Modules {
		t.put(filepath.Join(ModuleDir, m.Name), modeFile|0o644, m.Body)
		s.Modules = append(s.Modules, m.Name)
	}
	b, err := json.Marshal(s)
	if err != nil {
		return err
	}
	t.put(SetupFile, modeFile|0o644, b)
	add, below := t.program, ""
	if s.Disk { // the disk has the libraries
		add, below = t.copy, DiskFiles
		t.put(DiskFiles+InitOnDisk, modeFile|0o755, t.files["/init"].body)
	}
	for name, from := range o.Programs {
		if err := add(from, below+name); err != nil {
			return err
		}
	}
	for name, b := range o.Files {
		t.put(below+name, modeFile|0o644, b)
	}
	for _, dir := range []string{"/proc", "/sys", "/dev", "/run", "/tmp", "/home"} {
		t.put(dir, modeDir|0o755, nil)
	}
	f, err := os.Create(to)
	if err != nil {
		return err
	}
	defer f.Close()
	return t.write(f)
}

func (v *VM) console() string { return filepath.Join(v.dir, "console") }

// Console returns the output of the kernel and of the programs that were started at boot.
func (v *VM) Console() string {
	b, _ := os.ReadFile(v.console()) // missing before the start
	return string(b)
}

// Down kills the machine.
func (v *VM) Down() error {
	if v.leash != nil {
		v.leash.Close()
		select {
		case <-v.ended:
		case <-time.After(20 * time.Second):
			return errors.New("qemu did not end after SIGKILL")
		}
	}
	if v.conn != nil {
		v.conn.Close()
	}
	return os.RemoveAll(v.dir)
}

func (v *VM) receive() {
	defer close(v.lost)
	for {
		var r Reply
		err := v.line.Receive(&r)
		v.mu.Lock()
		if err == nil && r.ID == 0 {
			err = errors.New(r.Error)
		}
		if err != nil {
			v.dead = fmt.Errorf("the connection to the machine is lost: %w", err)
			for id, p := range v.procs {
				p.end(0, v.dead)
				delete(v.procs, id)
			}
			v.mu.Unlock()
			return
		}
		p := v.procs[r.ID]
		if r.Ended {
			delete(v.procs, r.ID)
		}
		v.mu.Unlock()
		if p == nil {
			continue
		}
		_, _ = p.out.Write(r.Out)
		_, _ = p.err.Write(r.Err)
		if r.Ended {
			var err error
			if r.Error != "" {
				err = errors.New(r.Error)
			}
			p.end(r.Status, err)
		}
	}
}

// Process is a program that runs in a machine.
type Process struct {
	v        *VM
	id       int
	out, err io.Writer
	done     chan struct{}
	status   int
	why      error
}

func (p *Process) end(status int, why error) {
	p.status, p.why = status, why
	close(p.done)
}

// Start starts a program.
func (v *VM) Start(r Request, out, complaints io.Writer) (*Process, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.dead != nil {
		return nil, v.dead
	}
	v.last++
	r.ID = v.last
	p := &Process{v: v, id: r.ID, out: out, err: complaints, done: make(chan struct{})}
	v.procs[r.ID] = p
	return p, v.line.Send(r)
}

// Output runs a program and returns its standard output.
func (v *VM) Output(r Request) ([]byte, error) {
	var out, complaints bytes.Buffer
	p, err := v.Start(r, &out, &complaints)
	if err != nil {
		return nil, err
	}
	status, err := p.Wait()
	if err == nil && status != 0 {
		err = fmt.Errorf("%v ended with status %d: %s", r.Args, status, complaints.Bytes())
	}
	return out.Bytes(), err
}

// Signal sends a signal to the program's process group.
func (p *Process) Signal(s syscall.Signal) error {
	return p.v.line.Send(Request{ID: p.id, Signal: int(s)})
}

// Wait waits until the program has ended.
func (p *Process) Wait() (status int, err error) {
	<-p.done
	return p.status, p.why
}
