package node

import (
	"net/netip"

	"mosix/gossip/peer"
	"mosix/internal/id"
)

// memberWatcher returns the function for peer.Options.OnChange. It reconnects the guests when this
// node or their home has a new address, because the old link is gone or slower.
func (n *Node) memberWatcher() func(peer.Member) {
	addrs := map[id.Node]netip.Addr{}
	return func(m peer.Member) {
		n.home.HostChanged(m.Name)
		old, known := addrs[m.Name]
		addrs[m.Name] = m.Addr.Addr()
		if !known || old == m.Addr.Addr() {
			return
		}
		for _, t := range n.host.Guests() {
			if m.Self || t.Guest.Process.Home == m.Name {
				n.spawn(t.Reconnect)
			}
		}
	}
}
