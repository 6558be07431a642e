package node

import (
	"context"
	"errors"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/host"
)

// Health implements control.Backend.
func (n *Node) Health(ctx context.Context, probe id.Node) (api.Health, error) {
	h := api.Health{Node: n.name, Version: version(), Port: n.conf.Port, Seeds: n.conf.Seeds, MDNS: n.conf.MDNS, Policy: n.current().Policy,
		Full: n.crowded(host.Newcomers{Count: 1}), LimitsGuests: n.current().Guests.CPUs > 0 || n.current().Guests.Memory > 0}
	h.Config = n.configState()
	if err := n.host.GroupError; err != nil {
		h.CgroupError = err.Error()
	}
	for _, f := range feature.All() {
		if f.Required() && errors.Is(f.Err(), feature.ErrNotSupported) {
			h.Lacks = append(h.Lacks, f.Name)
		}
	}
	for _, p := range n.balance.view().Processes {
		if p.Unmovable != "" && p.ReadyLast > 0.5 {
			h.Held = append(h.Held, api.Left{PID: p.Process.PID, Home: p.Process.Home, Why: p.Unmovable})
		}
	}
	if probe != "" {
		ctx, cancel := context.WithTimeout(ctx, reachTime)
		defer cancel()
		if err := n.net.Probe(ctx, probe); err != nil {
			h.ProbeError = err.Error()
		}
	}
	h.UnixMS = time.Now().Add(time.Duration(n.conf.ClockSkew)).UnixMilli()
	return h, nil
}
