package node

import (
	"maps"
	"time"

	"mosix/balancer/leave"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/node/api"
	"mosix/node/home"
)

// The children of mosixctl run --on and --select are born at home. Those that compute follow to the
// command's node. So does the command itself after it has come home to fork.

// followAfter is the CPU time at home after which a process follows. Most commands of a script need less.
const followAfter = 50 * time.Millisecond

// followers has the CPU time at home at which each such process is next tried. Only Node.run uses it.
type followers map[id.Process]time.Duration

// sendFollowers starts the moves that are due.
func (b *balance) sendFollowers(next followers) {
	all := b.locks.Followers(b.name)
	maps.DeleteFunc(next, func(p id.Process, _ time.Duration) bool { return all[p] == "" })
	for p, to := range all {
		cpu, _ := kern.UsedTime(int(p.PID)) // 0 if it has ended
		switch s, _ := b.home.State(p); {
		case s.Where != "":
			next[p] = cpu + followAfter
		case cpu >= max(next[p], followAfter) && !s.Recalled && !b.isBusy(p):
			next[p] = 2 * cpu // in case it is refused
			b.spawn(func() { b.follow(p, to) })
		}
	}
}

// follow moves p to a node whatever the loads are, if the balancer could move it there.
func (b *balance) follow(p id.Process, to id.Node) {
	f, err := b.permits.gather(int(p.PID))
	if err != nil || b.permits.barredFrom(b.ctx, p, leave.Out, to) != "" || len(b.unfit(f, true)) > 0 {
		return
	}
	res := b.home.Move(b.ctx, p, home.Order{To: to, Cause: api.CauseCommand, Reason: "it belongs to a command of mosixctl run", Alone: true, Asker: b.permits.balancerFor(f), Veto: b.permits.veto(leave.Out, nil)})
	if res.Result != api.ResultMoved {
		b.log.Info("a process cannot follow its command", "process", p, "to", to, "refusals", res.Refusals.String(), "err", res.Error)
	}
}
