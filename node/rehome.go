package node

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/internal/transport"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/save"
)

// This file connects the mosixctl of a user with one of the same user on another node, for mosixctl rehome.
// The agents do not look at what the two send.

// opRehome carries request.Relayed and request.Warrant, and is answered with a line that has a rehomeAnswer.
const opRehome = "rehome"

type rehomeAnswer struct {
	Ready bool   `json:"ready"`
	Error string `json:"error"`
}

// Rehome implements control.Jobs.
func (jc *jobCommands) Rehome(ctx context.Context, asker control.Asker, req api.RehomeRequest) (io.ReadWriteCloser, error) {
	to, ok := jc.cluster.member(ctx, req.To)
	account, _ := control.AccountOf(asker.UID) // the other node refuses an empty name
	switch {
	case !ok:
		return nil, fmt.Errorf("node %q: %w; mosixctl status lists the nodes", req.To, control.ErrNoNode)
	case to == jc.name:
		return nil, fmt.Errorf("%w: %s is already the home of this node's processes", control.ErrInvalid, to)
	case jc.cluster.runsOtherVersion(to):
		return nil, fmt.Errorf("%w: %s", control.ErrForbidden, jc.cluster.sayOtherVersion(to))
	case asker.Root():
		return nil, fmt.Errorf("%w: no job gets root's rights on another node; give the command as the user of the job", control.ErrForbidden)
	}
	rights, err := rightsToRehome(int(asker.PID), account)
	if err != nil {
		return nil, err
	}
	c, err := jc.cluster.net.Dial(ctx, to, transport.ProtoControl)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", to, err)
	}
	var answer rehomeAnswer
	in := bufio.NewReader(c)
	_ = c.SetDeadline(time.Now().Add(20 * time.Second))
	q, err := json.Marshal(request{Op: opRehome, Warrant: jc.cluster.ident.Credential(), Relayed: rights}) // without a newline, which would remain unread
	if err == nil {
		_, err = c.Write(q)
	}
	if line, unread := in.ReadSlice('\n'); cmp.Or(err, unread, json.Unmarshal(line, &answer)) != nil || !answer.Ready {
		c.Close()
		return nil, fmt.Errorf("%w: %s takes no job: %s", control.ErrForbidden, to, cmp.Or(answer.Error, "it does not answer"))
	}
	return struct {
		io.Reader
		io.WriteCloser
	}{in, c}, c.SetDeadline(time.Time{})
}

// rightsToRehome returns those rights of account that process pid has. It refuses a process in a
// sandbox, which the receiver would not be in.
func rightsToRehome(pid int, account control.Account) (*relayed, error) {
	sandboxed, bounded, err := save.Sandboxed(pid)
	status, err2 := procfs.Default.Status(pid)
	if err := cmp.Or(err, err2); err != nil {
		return nil, err
	} else if sandboxed {
		return nil, fmt.Errorf("%w: this mosixctl runs in a container or a sandbox, which a job would leave on another node", control.ErrForbidden)
	}
	names := []string{}
	for name, gid := range account.NamedGroups() {
		if gid == status.GID.Effective || slices.Contains(status.Groups, gid) {
			names = append(names, name)
		}
	}
	return &relayed{User: account.Name, Groups: names, NoNewPrivs: status.NoNewPrivs || bounded}, nil
}

// answerRehome starts mosixctl for a user of the node at the other end of c, and connects the two.
func (jc *jobCommands) answerRehome(c transport.Conn, q relayed, warrant []byte) {
	var conn *os.File
	account, err := jc.accountFor(jc.ctx, c.Peer(), warrant, q)
	switch what, closed := jc.presence.closed(); {
	case err != nil:
	case account.UID == 0:
		err = errors.New("no job gets root's rights on another node")
	case closed != "" && what != oldKernel:
		err = errors.New(closed)
	default:
		conn, err = jc.startReceiver(account, q)
	}
	jc.log.Info("a user of another node moves a job here for good", "node", c.Peer(), "user", q.User, "err", err)
	if err != nil {
		_ = json.NewEncoder(c).Encode(rehomeAnswer{Error: err.Error()})
		return
	}
	_ = json.NewEncoder(c).Encode(rehomeAnswer{Ready: true})
	_ = c.SetDeadline(time.Time{})
	control.Splice(c, conn)
}

// startReceiver starts mosixctl rehome-receiver as an ordinary user, and returns the other end of its standard input.
// Unless q.Groups is nil, it gets only the groups of the user with these names.
func (jc *jobCommands) startReceiver(a control.Account, q relayed) (*os.File, error) {
	var gids []uint32
	for name, gid := range a.NamedGroups() {
		if slices.Contains(q.Groups, name) {
			gids = append(gids, gid)
		}
	}
	self, err := os.Executable()
	ends, err2 := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC|syscall.SOCK_NONBLOCK, 0)
	if err := cmp.Or(err2, err); err != nil {
		return nil, err
	}
	ours, its := os.NewFile(uintptr(ends[0]), "rehome"), os.NewFile(uintptr(ends[1]), "rehome")
	defer its.Close()
	cmd := exec.Command(filepath.Join(filepath.Dir(self), "mosixctl"), "--socket", jc.conf.ControlSocket(), "rehome-receiver")
	cmd.Stdin, cmd.Dir, cmd.Env = its, "/", []string{"HOME=" + a.Home}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Credential: &syscall.Credential{Uid: a.UID, Gid: a.GID, Groups: gids}}
	kern.OnDyingThread(func() { // the job must not inherit the agent's priority
		if err = syscall.Setpriority(syscall.PRIO_PROCESS, syscall.Gettid(), 0); err == nil && q.NoNewPrivs {
			err = kern.NoNewPrivs()
		}
		if err == nil {
			err = cmd.Start()
		}
	})
	if err == nil {
		jc.receivers.Store(cmd.Process.Pid, true)
		go func() {
			defer jc.receivers.Delete(cmd.Process.Pid)
			_ = cmd.Wait() // it reports its errors on the connection
		}()
		err = kern.Ordinary(cmd.Process.Pid)
	}
	if err != nil {
		ours.Close()
	}
	return ours, err
}

// Arrival implements control.Jobs.
func (jc *jobCommands) Arrival(_ context.Context, asker control.Asker, req api.Arrival) (none struct{}, err error) {
	dir, err := askersProcess(asker, req.PID)
	if err != nil {
		return none, err
	}
	defer dir.Close()
	if _, ok := jc.receivers.LoadAndDelete(int(asker.PID)); !ok {
		return none, fmt.Errorf("%w: only mosixctl rehome reports an arrival", control.ErrForbidden)
	}
	p, err := jc.locate(req.PID)
	if err != nil || !jc.past.Arrived(p, req.Dir) {
		return none, err
	}
	e := api.Event{Kind: api.EventRehome, PID: p.PID, Home: jc.name, UID: asker.UID, Text: fmt.Sprintf("%s has moved here for good", p)}
	jc.event(e)
	jc.spawn(func() {
		summary, ended := "", false
		for !ended {
			select {
			case <-jc.ctx.Done():
				return
			case <-jc.tick.After(time.Second):
			}
			summary, ended = jc.past.EndOf(p)
		}
		if summary != "" {
			e.Private = ". " + summary
		}
		e.Text = fmt.Sprintf("%s, which had moved here for good, has ended", p)
		jc.event(e)
	})
	return none, nil
}
