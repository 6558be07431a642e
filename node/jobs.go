package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"mosix/balancer/leave"
	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/stub"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/home"
	"mosix/node/records"
	"mosix/node/redirect"
	"mosix/node/save"
)

// This file serves the commands that take hold of a whole job: checkpoint, redirect and attach.

// jobCommands implements control.Jobs.
type jobCommands struct {
	*base
	home     *home.Home
	code     *stub.Code
	groups   *cgroup.Scope
	past     *records.Past
	presence *presence
	cluster  *cluster
	permits  *permits

	opener    opener
	receivers sync.Map // the PIDs from startReceiver, until their Arrival
}

// visit keeps the processes of a job at home for a command, and remembers where they were.
type visit struct {
	jc    *jobCommands
	ctx   context.Context
	asker control.Asker
	back  map[id.Process]home.Order // the moves back to the hosts
}

func (jc *jobCommands) newVisit(ctx context.Context, asker control.Asker) *visit {
	return &visit{jc, ctx, asker, map[id.Process]home.Order{}}
}

func (v *visit) keep(p id.Process) (func(), error) {
	overruled := v.jc.permits.recheck(p, leave.Out)
	host, release, err := v.jc.home.Keep(v.ctx, p)
	if host != "" {
		v.back[p] = home.Order{To: host, Cause: api.CauseCommand, Alone: true, Asker: rightsOf(v.asker, false), Veto: v.jc.permits.veto(leave.Out, overruled)}
	}
	return release, err
}

// end sends the processes back to their hosts. One that cannot return stays for the balancer.
func (v *visit) end() {
	for p, o := range v.back {
		if home.IsAlive(p) {
			v.jc.spawn(func() { v.jc.home.Move(v.jc.ctx, p, o) })
		}
	}
}

func (v *visit) saveOptions() save.Options {
	jc := v.jc
	return save.Options{Node: jc.name, Code: jc.code, Log: jc.log, Groups: jc.groups, Reach: jc.reach(), Asker: rightsOf(v.asker, true), Client: int(v.asker.PID),
		Keep: v.keep, Used: jc.home.AddUsage, IsAway: func(p id.Process) bool {
			s, _ := jc.home.State(p)
			return s.Where != ""
		}}
}

// Checkpoint implements control.Jobs.
func (jc *jobCommands) Checkpoint(asker control.Asker, req api.CheckpointRequest, conn net.Conn) {
	defer context.AfterFunc(jc.ctx, func() { conn.Close() })()
	p, err := jc.locate(req.PID)
	if err != nil {
		_ = checkpoint.NewStream(conn).Fail(err) // the client may have gone
		return
	}
	v := jc.newVisit(jc.ctx, asker)
	defer v.end()
	began := time.Now()
	o := v.saveOptions()
	o.Copies, o.Hold = req.Copies, req.Hold
	o.Killing = func(job []id.Process) {
		jc.past.Saved(p, job, req.Saved)
		if req.Saved.Node == "" {
			return
		}
		if to, ok := jc.cluster.member(jc.ctx, req.Saved.Node); ok {
			jc.event(api.Event{Kind: api.EventRehome, PID: p.PID, Home: jc.name, To: to, Text: fmt.Sprintf("%s ends here, and moves to %s for good", p, to)})
		}
	}
	err = save.Save(o, p, req.Stop, patientConn{conn})
	jc.log.Info("checkpoint", "process", p, "stop", req.Stop, "took", time.Since(began), "err", err)
}

// clientPatience is how long a job may stand still while its user's mosixctl neither reads nor writes.
const clientPatience = 10 * time.Minute

// patientConn gives each read and write a deadline.
type patientConn struct{ net.Conn }

func (c patientConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(clientPatience)) // fails only if the read does
	return c.Conn.Read(b)
}

func (c patientConn) Write(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(clientPatience))
	return c.Conn.Write(b)
}

// explainSaving adds to e whether the asker can save the process.
func (jc *jobCommands) explainSaving(ctx context.Context, asker control.Asker, e *control.Explanation) {
	o := jc.newVisit(ctx, asker).saveOptions()
	o.Client = 0 // the command that saves it may come from another shell
	rs, err := save.Check(o, int(e.Process.PID))
	e.Savable, e.Unsavable = err == nil && len(rs) == 0, rs
}

// unsavable returns the jobs that a checkpoint would refuse.
func (jc *jobCommands) unsavable(ctx context.Context, asker control.Asker, jobs []api.Process) (pids []id.HomePID) {
	o := jc.newVisit(ctx, asker).saveOptions()
	o.Client = 0 // their users save them
	for _, p := range jobs {
		if rs, _ := save.Check(o, int(p.PID)); len(rs) > 0 { // empty if it has ended
			pids = append(pids, p.PID)
		}
	}
	return pids
}

// Redirect implements control.Jobs.
func (jc *jobCommands) Redirect(ctx context.Context, asker control.Asker, req api.RedirectRequest) (api.Redirected, error) {
	p, err := jc.locate(req.PID)
	if err != nil {
		return api.Redirected{}, err
	}
	v := jc.newVisit(ctx, asker)
	defer v.end()
	pids, err := redirect.Do(redirect.Options{Code: jc.code, Log: jc.log, Asker: rightsOf(asker, true), Client: int(asker.PID), Keep: v.keep}, p, req)
	if errors.Is(err, redirect.ErrRefused) {
		err = fmt.Errorf("%w: %w", control.ErrForbidden, err)
	}
	return api.Redirected{PIDs: pids}, err
}
