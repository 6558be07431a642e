package sim

import (
	"time"

	"mosix/balancer"
	"mosix/balancer/agent"
	"mosix/balancer/load"
	"mosix/internal/id"
)

// This file places the new workers of an office, as node/births.go does.

// Between two periods, an agent sees the processes up to the age youth that have used freshCPU.
const youth, freshCPU = 3 * time.Second, 10 * time.Millisecond

// Program, Parent, Computes and Lives implement agent.Machine.
func (*office) Program(load.Process) string           { return "worker" }
func (*office) Parent(load.Process) string            { return "sh" }
func (o *office) Computes(x load.Process) bool        { return o.workers[x.Start].running }
func (*office) Lives(id.Process, *time.Duration) bool { return true }

// lookForYoung places the workers that are due. sampled says that a period has ended.
func (o *office) lookForYoung(sampled bool) {
	if o.placing || !sampled && !o.alert {
		return
	}
	look := agent.Look{Sampled: sampled, Costs: o.home.agent.Costs(), Moved: map[id.Process]agent.Moved{}}
	for _, w := range o.home.workers {
		measured := sampled && w.readyLast > 0.5
		if !measured && o.c.now-w.born < youth && w.running && duration(w.done()) >= freshCPU {
			look.Fresh = append(look.Fresh, w.process(1))
		} else if sampled {
			look.Found = append(look.Found, w.process(w.readyLast))
		}
	}
	if !sampled && len(look.Fresh) == 0 {
		return
	}
	for _, w := range o.workers {
		if w.visit != nil {
			look.Moved[w.id] = agent.Moved{Away: true, Moves: len(w.gone), CPU: duration(w.visit.reported)}
		} else if len(w.gone) > 0 {
			_, held := w.account.Recall(o.c.now - w.arrived)
			look.Moved[w.id] = agent.Moved{Moves: len(w.gone), Held: held != "", Used: w.used}
		}
	}
	o.placeAll(o.births.Note(o, look, o.date()))
}

func (w *worker) process(ready float64) load.Process {
	age := w.o.c.now - w.born
	return load.Process{PID: int(w.id.PID), Start: w.id.Start, CPU: duration(w.done()) - w.used, Ready: w.ready, ReadyTasks: ready,
		Age: age, RSS: uint64(w.size()), Young: age < youth}
}

// placeAll places one worker after the other.
func (o *office) placeAll(due []agent.Young) {
	o.placing = true
	for i := range due {
		if o.mayPlace(&due[i]) {
			o.place(due[i], nil, func() { o.placeAll(due[i+1:]) })
			return
		}
	}
	o.placing = false
}

// mayPlace reports whether y may leave now, and completes y.Birth.
func (o *office) mayPlace(y *agent.Young) bool {
	w := o.worker(y.ID)
	if w.visit != nil || w.moving {
		return false
	}
	if !o.moves.Admits(o.linkTime(float64(y.RSS)), true, o.c.now) {
		y.Postpone()
		return false
	}
	if o.births.TooShort(*y, o.home.agent.Costs()) != "" {
		return false
	}
	v := o.view(o.home)
	y.Birth.Charged = w.costOfKind()
	return y.Talks(w.did, &v) == "" && y.Protect(w.exposure(), &v) == ""
}

// place asks nodes until the policy has chosen one for y, and starts its move.
func (o *office) place(y agent.Young, told []balancer.Told, then func()) {
	d := o.home
	v := o.view(d)
	v.Self.Now = max(0, v.Self.Now-v.Self.Capacity().Of(1))
	choice, offer := agent.Place(d.policy, v, y.ID, y.Birth, told, o.c.now, d.rng)
	if !choice.Done {
		o.c.ask(d.node, choice.Ask, offer, func(more []balancer.Told) { o.place(y, append(told, more...), then) })
		return
	}
	var target id.Node
	if choice.To != "" {
		m := balancer.Move{Process: y.ID, To: choice.To, Offer: offer}
		if x, ok := o.start(d, m); ok {
			target = m.To
			o.act(d, m, x)
		}
	}
	o.c.giveUp(y.ID, told, target)
	o.c.after(0, then)
}
