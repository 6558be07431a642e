package node

import (
	"context"
	"errors"
	"time"

	"mosix/balancer/agent"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/host"
)

// Health implements control.Backend.
func (cs *commands) Health(ctx context.Context, probe id.Node) (api.Health, error) {
	h := api.Health{Node: cs.name, Version: version(), Port: cs.conf.Port, Seeds: cs.conf.Seeds, MDNS: cs.conf.MDNS, Policy: cs.current().Policy,
		Full: cs.balance.crowded(host.Newcomers{Count: 1}), LimitsGuests: cs.current().Guests.CPUs > 0 || cs.current().Guests.Memory > 0}
	h.Config = cs.reloader.configState()
	if err := cs.host.GroupError; err != nil {
		h.CgroupError = err.Error()
	}
	for _, f := range feature.All() {
		if f.Required() && errors.Is(f.Err(), feature.ErrNotSupported) {
			h.Lacks = append(h.Lacks, f.Name)
		}
	}
	for _, p := range cs.balance.view().Processes {
		if p.Unmovable != "" && !agent.HasLeft(p.Unmovable) && p.ReadyLast > 0.5 {
			h.Held = append(h.Held, api.Left{PID: p.Process.PID, Home: p.Process.Home, Why: p.Unmovable})
		}
	}
	if probe != "" {
		ctx, cancel := context.WithTimeout(ctx, reachTime)
		defer cancel()
		if err := cs.cluster.net.Probe(ctx, probe); err != nil {
			h.ProbeError = err.Error()
		}
	}
	h.UnixMS = time.Now().Add(time.Duration(cs.conf.ClockSkew)).UnixMilli()
	return h, nil
}
