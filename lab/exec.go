package lab

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/creack/pty"
)

// exec starts a program for the client of c, and returns when it has ended. If the client closes
// the connection while the program runs, the program's process group gets SIGHUP, like after the
// hang-up of a terminal.
func (n *nodeInit) exec(c conn, req *execRequest, files []*os.File) {
	fail := func(err error, code int) {
		_ = c.send(reply{Error: err.Error(), Code: code}, 0) // fails if the client is gone
	}
	if req == nil || !req.TTY && len(files) != 3 {
		fail(errors.New("the request has no standard input, output and error"), exitNoExec)
		return
	}
	if err := n.etc.refresh(); err != nil {
		n.log.Warn("cannot add all files of the machine's /etc to the node's /etc", "err", err)
	}
	passwd, err := os.ReadFile("/etc/passwd")
	if err != nil {
		fail(err, exitNoExec)
		return
	}
	who, err := findAccount(string(passwd), req.User)
	if err != nil {
		fail(err, exitNoExec)
		return
	}
	var master *os.File
	if req.TTY {
		var slave *os.File
		if master, slave, err = openTerminal(who, req.Rows, req.Cols); err != nil {
			fail(fmt.Errorf("make a terminal: %w", err), exitNoExec)
			return
		}
		files = []*os.File{slave, slave, slave}
		defer slave.Close()
	}
	p, err := n.startProgram(who, req, files)
	if err != nil {
		code := exitNoExec
		if errors.Is(err, syscall.ENOENT) {
			code = exitNoEntry
		}
		if master != nil {
			master.Close()
		}
		fail(err, code)
		return
	}
	// The client and the program have their own copies. Close the init's copies, or the client
	// would never see the end of the output.
	for _, f := range files {
		f.Close()
	}
	started := reply{PID: p.pid}
	if master != nil {
		err = c.send(started, p.pid, master)
		master.Close()
	} else {
		err = c.send(started, p.pid)
	}
	if errors.Is(err, syscall.ESRCH) { // the program has ended and was reaped
		err = c.send(started, 0)
	}
	if err == nil {
		go n.followAsker(c, p)
	} else {
		n.hangUp(p)
	}
	<-p.done
	st, _ := p.ended()
	_ = c.send(reply{Ended: true, Code: exitCode(st)}, 0)
}

// followAsker forwards the client's signals to the program until the connection is closed.
func (n *nodeInit) followAsker(c conn, p *child) {
	for {
		var req request
		if _, _, err := c.receive(&req); err != nil {
			n.hangUp(p)
			return
		}
		if s := syscall.Signal(req.Signal); s > 0 && s < 65 {
			n.procs.signal(p, -p.pid, s)
		}
	}
}

func (n *nodeInit) hangUp(p *child) {
	n.procs.signal(p, -p.pid, syscall.SIGHUP)
	n.procs.signal(p, -p.pid, syscall.SIGCONT)
}

// exitCode returns the exit status like $? in a shell.
func exitCode(st syscall.WaitStatus) int {
	if st.Signaled() {
		return 128 + int(st.Signal())
	}
	return st.ExitStatus()
}

// openTerminal opens a new terminal in the node's /dev/pts. The given account owns the terminal.
func openTerminal(who account, rows, cols uint16) (master, slave *os.File, err error) {
	if master, slave, err = pty.Open(); err != nil {
		return nil, nil, err
	}
	slave.Fd() // sets blocking mode, because programs expect it
	err = os.Chown(slave.Name(), int(who.uid), ttyGroup())
	if err == nil && rows > 0 && cols > 0 {
		err = pty.Setsize(master, &pty.Winsize{Rows: rows, Cols: cols})
	}
	if err != nil {
		master.Close()
		slave.Close()
		return nil, nil, err
	}
	return master, slave, nil
}

// startProgram starts the program of req under the given account, in a new session and in the
// node's cgroups.
func (n *nodeInit) startProgram(who account, req *execRequest, files []*os.File) (*child, error) {
	args := req.Args
	if len(args) == 0 {
		args = []string{who.shell}
	}
	dir := cmp.Or(req.Dir, who.home)
	env := environment(who, dir, req.Env)
	sys := &syscall.SysProcAttr{Setsid: true, Setctty: req.TTY, Ctty: 0}
	// Drop all supplementary groups. Otherwise root would keep the groups of the user who started
	// the lab.
	sys.Credential = &syscall.Credential{Uid: who.uid, Gid: who.gid, Groups: []uint32{}}
	fds := make([]uintptr, len(files))
	for i, f := range files {
		fds[i] = rawFD(f)
	}
	if fi, err := os.Stat(dir); err != nil || !fi.IsDir() {
		return nil, fmt.Errorf("start %s in directory %s: it does not exist on the node, which has its own /tmp, /var/tmp, /run and /home", args[0], dir)
	}
	// Like execvp: try the next directory if the file does not exist or may not be executed. Return
	// EACCES only if no other directory has the program.
	result := error(syscall.ENOENT)
	for _, path := range places(args[0], env) {
		c, err := n.procs.start(func() (int, error) {
			return inCgroups(n.spec.Node.Users, func(cgroupFD int) (int, error) {
				s := *sys
				s.UseCgroupFD, s.CgroupFD = cgroupFD >= 0, cgroupFD
				attr := &syscall.ProcAttr{Dir: dir, Env: env, Files: fds, Sys: &s}
				pid, err := syscall.ForkExec(path, args, attr)
				if errors.Is(err, syscall.ENOEXEC) { // a script without #!
					pid, err = syscall.ForkExec("/bin/sh", append([]string{"sh", path}, args[1:]...), attr)
				}
				return pid, err
			})
		})
		switch {
		case err == nil:
			return c, nil
		case errors.Is(err, syscall.EACCES):
			result = err
		case !errors.Is(err, syscall.ENOENT) && !errors.Is(err, syscall.ENOTDIR):
			return nil, fmt.Errorf("start %s as %s: %w", path, who.name, err)
		}
	}
	if errors.Is(result, syscall.ENOENT) {
		return nil, fmt.Errorf("start %s as %s: no such program in the node's PATH; lab up --bind FILE adds one: %w", args[0], who.name, result)
	}
	return nil, fmt.Errorf("start %s as %s: %w", args[0], who.name, result)
}

// places returns the paths at which to look for the program called name.
func places(name string, env []string) []string {
	if strings.Contains(name, "/") {
		return []string{name}
	}
	var out []string
	for _, dir := range filepath.SplitList(lookup(env, "PATH")) {
		out = append(out, filepath.Join(dir, name))
	}
	return out
}

// environment returns a login environment. The variables in more are added, and override it.
func environment(who account, dir string, more []string) []string {
	env := []string{"PATH=" + searchPath, "HOME=" + who.home, "USER=" + who.name, "LOGNAME=" + who.name, "SHELL=" + who.shell, "PWD=" + dir}
	for _, kv := range more {
		key, _, ok := strings.Cut(kv, "=")
		if !ok {
			continue
		}
		env = slices.DeleteFunc(env, func(have string) bool { return strings.HasPrefix(have, key+"=") })
		env = append(env, kv)
	}
	return env
}

func lookup(env []string, key string) string {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, key+"="); ok {
			return v
		}
	}
	return ""
}
