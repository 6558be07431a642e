package guest

import (
	"fmt"
	"os"

	"mosix/homeproxy"
	"mosix/internal/id"
	"mosix/internal/stub"
)

// showMemoryLocked corrects the result of a read from the guest's own files in /proc. At home these files
// show the memory and CPU time of the shadow.
func (g *Guest) showMemoryLocked(c *call, res *homeproxy.Result) {
	if res.View == homeproxy.NoView || len(res.Out) == 0 {
		return
	}
	text, at := res.Out[0].Data, uint64(0)
	if len(res.Out) == 2 { // the program has read a part; the second blob is the whole file
		text, at = res.Out[1].Data, uint64(res.Out[1].Addr)
		res.Out = res.Out[:1]
	}
	if res.Ret != int64(len(res.Out[0].Data)) || c.Data.Total() > 0 {
		return
	}
	b := g.readings.Piece(uint32(c.Args[0]), res.View, at, c.Args[2], func() []byte { return g.shownLocked(res.View, text) })
	res.Out[0].Data, res.Ret = b, int64(len(b))
}

// shownLocked returns text, a status, stat or statm file of home's /proc, with the guest's values in
// place of the shadow's.
func (g *Guest) shownLocked(v homeproxy.View, text []byte) []byte {
	name := map[homeproxy.View]string{homeproxy.ViewStatus: "status", homeproxy.ViewStat: "stat", homeproxy.ViewThread: "stat", homeproxy.ViewStatm: "statm"}[v]
	path := fmt.Sprintf("/proc/%d/%s", g.PID, name)
	if tid := v.Thread(text); g.threads.has(id.HomePID(tid)) && (id.HomePID(tid) != g.Leader || v == homeproxy.ViewThread) {
		path = fmt.Sprintf("/proc/%d/task/%d/%s", g.PID, g.threads.of(id.HomePID(tid)).host, name)
	}
	here, err := os.ReadFile(path)
	if err != nil {
		return text // the guest or the thread has just ended
	}
	b := v.Amend(text, v.Uncaught(here, g.faulting.Load()), uint64(len(g.Region.B)), stub.CodeSize)
	if v == homeproxy.ViewStat || v == homeproxy.ViewThread {
		b = homeproxy.AddTime(b, func(tid int) (user, sys uint64) {
			if v == homeproxy.ViewStat {
				tid = 0
			}
			return g.ticksLocked(id.HomePID(tid))
		})
	}
	return b
}
