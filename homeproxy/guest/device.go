package guest

import (
	"crypto/rand"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/mem"
	"mosix/migrator/thaw"
)

// device emulates a call on this host if its descriptor is a device that is the same on every node.
// It reports whether it did. The caller holds mu.
func (g *Guest) device(c *call, args [6]uint64) bool {
	if c.restart || c.until != 0 {
		return false
	}
	is, ret, fill := g.devices.Answer(c.nr, args)
	if is == homeproxy.NoDevice {
		return false
	}
	b := make([]byte, min(fill, homeproxy.MaxData))
	for ret = ret - int64(fill); fill > 0; {
		b = b[:min(fill, len(b))]
		if is == homeproxy.RandomDevice {
			_, _ = rand.Read(b) // never fails
		}
		n, err := g.WriteMemory(mem.Addr(args[1])+mem.Addr(ret), b)
		if n == 0 && ret == 0 && err != nil {
			return false // forward the call: home's kernel decides its result
		}
		ret += int64(n)
		if fill -= n; n < len(b) {
			break
		}
	}
	if is == homeproxy.NullDevice && c.nr == abi.SysWrite && g.used.host != nil && g.threads.count() == 1 && g.apartLocked() {
		thaw.WindowOf(g.Region).Null(int32(args[0]))
	}
	g.reply(c, ret)
	return true
}

// replacing reports whether a call in flight may replace a descriptor. The caller holds mu.
func (g *Guest) replacing() bool {
	for _, c := range g.calls {
		if c.seq != 0 && homeproxy.Replaces(c.nr) {
			return true
		}
	}
	return false
}
