package lab

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"mosix/internal/kern"
	"mosix/internal/procfs"
)

func switchFile(lab, suffix string) string { return filepath.Join(labDir(lab), "switch."+suffix) }

// readSwitch reads switch.json. ok is false if the lab never had a switch.
func readSwitch(lab string) (r initRecord, ok bool, err error) {
	err = readJSON(switchFile(lab, "json"), &r)
	if errors.Is(err, fs.ErrNotExist) {
		return r, false, nil
	}
	return r, err == nil, err
}

// needSwitch replaces the bridge by the switch, unless the switch runs. ls is the content of
// links.json.
func (l *Lab) needSwitch(ls Links) error {
	if r, ok, err := readSwitch(l.rec.Name); err != nil || ok && r.alive() {
		return err
	}
	for _, n := range l.rec.Nodes {
		if err := l.tune(n, ls); err != nil {
			return err
		}
	}
	if err := l.startSwitch(); err != nil {
		return fmt.Errorf("start the switch: %w", err)
	}
	if err := l.tellSwitch(); err != nil {
		return err
	}
	for _, n := range l.rec.Nodes {
		if err := l.onPort(n, (*netlink.Handle).LinkSetNoMaster); err != nil {
			return err
		}
	}
	return nil
}

// startSwitch starts the program of n1's init as the switch, in the bridge's network namespace.
func (l *Lab) startSwitch() error {
	first := l.rec.Nodes[0].Name
	hub, err := l.ofInit(first, hubOfInit)
	if err != nil {
		return err
	}
	defer hub.Close()
	program, err := l.ofInit(first, "exe")
	if err != nil {
		return err
	}
	defer program.Close()
	_ = os.Remove(switchFile(l.rec.Name, "sock")) // exists only if a switch was killed
	listener, err := listen(switchFile(l.rec.Name, "sock"))
	if err != nil {
		return err
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		return err
	}
	defer socket.Close()
	log, err := os.OpenFile(switchFile(l.rec.Name, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := &exec.Cmd{
		Path: "/proc/self/fd/4", Args: []string{"mosixctl", SwitchCommand, l.rec.Name}, ExtraFiles: []*os.File{socket, program},
		Env: []string{"GOMAXPROCS=2"}, // one for the frames and one for requests
		Dir: "/", Stdout: log, Stderr: log, SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	kern.OnDyingThread(func() {
		if err = netns.Set(netns.NsHandle(rawFD(hub))); err == nil {
			err = cmd.Start()
		}
	})
	if err != nil {
		return err
	}
	st, err := procfs.Default.Stat(cmd.Process.Pid)
	if err == nil {
		err = writeJSON(switchFile(l.rec.Name, "json"), initRecord{PID: cmd.Process.Pid, Start: st.Start})
	}
	if err != nil {
		_ = cmd.Process.Kill() // fails if it has ended
	}
	go func() { _ = cmd.Wait() }() // reap the switch if it ends before this program; switch.log says why
	return err
}

// tellSwitch sends new shapes to the switch, and waits until they are in effect.
func (l *Lab) tellSwitch(pairs ...Pair) error {
	c, err := dial(switchFile(l.rec.Name, "sock"))
	if err == nil {
		defer c.Close()
		err = errors.Join(c.SetDeadline(time.Now().Add(time.Minute)), c.send(pairs, 0))
	}
	if err == nil {
		_, _, err = c.receive(new(reply))
	}
	if err != nil {
		return fmt.Errorf("the switch does not answer: %w; its log ends:\n%s", err, tail(switchFile(l.rec.Name, "log")))
	}
	return nil
}
