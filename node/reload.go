package node

import "mosix/internal/config"

// current returns the configuration in force, which a reload replaces. The caller must not change
// it. Node.conf stays as it was at the start: use it only for keys that need a restart.
func (n *Node) current() *config.Config {
	if c := n.reloaded.Load(); c != nil {
		return c
	}
	return &n.conf
}
