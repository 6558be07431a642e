package cluster

import (
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/lab"
)

// watchedDirectory is on the file system of the users' files, and no test uses it.
const watchedDirectory = "/home/.watched"

// Desktops is lab.Up for nodes that have what any workstation has:
//   - a descriptor that waits in a socket, as systemd keeps one for polkit;
//   - a watch for opens, reads and closes in an unrelated directory;
//   - the bridge docker0, with a running container's port.
//
// That takes no process: the inits keep the descriptors. They share one inotify instance, because the
// kernel limits their number.
func Desktops(o lab.Options) (*lab.Lab, error) {
	socket, err := parkDescriptor()
	if err != nil {
		return nil, fmt.Errorf("park a descriptor in a socket: %w", err)
	}
	defer socket.Close()
	inotify, err := syscall.InotifyInit1(syscall.IN_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	watcher := os.NewFile(uintptr(inotify), "inotify")
	defer watcher.Close()
	o.Keep = []*os.File{socket, watcher}
	l, err := lab.Up(o)
	if err != nil {
		return nil, err
	}
	for _, n := range l.Nodes() {
		pid, err := l.HostPID(n.Name, 1)
		if err == nil {
			err = errors.Join(addWatch(inotify, pid), addBridge(pid))
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("make a desktop of %s: %w", n.Name, err), l.Down())
		}
	}
	return l, nil
}

// parkDescriptor returns a socket in which the descriptor of a namespace waits.
func parkDescriptor() (*os.File, error) {
	namespace, err := os.Open("/proc/self/ns/net")
	if err != nil {
		return nil, err
	}
	defer namespace.Close()
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer syscall.Close(pair[0])
	if err := syscall.Sendmsg(pair[0], nil, syscall.UnixRights(int(namespace.Fd())), nil, 0); err != nil {
		return nil, errors.Join(err, syscall.Close(pair[1]))
	}
	return os.NewFile(uintptr(pair[1]), "socket"), nil
}

// addWatch watches a new directory in the node of process pid.
func addWatch(inotify, pid int) error {
	dir := procfs.Default.Path(pid, "root") + watchedDirectory
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	_, err := syscall.InotifyAddWatch(inotify, dir, syscall.IN_ALL_EVENTS)
	return os.NewSyscallError("inotify_add_watch", err)
}

// addBridge makes docker0 in the node of process pid. A port gives it a carrier.
func addBridge(pid int) error {
	namespace, err := netns.GetFromPid(pid)
	if err != nil {
		return err
	}
	defer namespace.Close()
	h, err := netlink.NewHandleAt(namespace, syscall.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "docker0", Flags: net.FlagUp}}
	if err := h.LinkAdd(bridge); err != nil {
		return fmt.Errorf("make docker0: %w", err)
	}
	port := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "vethport", Flags: net.FlagUp, MasterIndex: bridge.Index}, PeerName: "vethpeer"}
	if err := h.LinkAdd(port); err != nil {
		return fmt.Errorf("make a port of docker0: %w", err)
	}
	peer := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: port.PeerName}}
	address := &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(172, 17, 0, 1), Mask: net.CIDRMask(16, 32)}}
	return errors.Join(h.LinkSetUp(peer), h.AddrAdd(bridge, address))
}

//go:embed sleepers.py
var sleepers string

// AddSleepers fills node with the 200 idle processes of a desktop. Benchmarks need them, because some checks
// of a home search all processes.
func (c *Cluster) AddSleepers(node id.Node) error {
	_, err := c.Command(node, User1, "/usr/bin/python3", "-c", sleepers).Output()
	return err
}
