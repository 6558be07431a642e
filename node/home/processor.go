package home

import (
	"mosix/internal/id"
	"mosix/migrator/eligible"
	"mosix/migrator/libc"
	"mosix/node/ferry"
)

// prepareFor adds to the offer what the processes fs need on the processor of t, and returns how their code must
// change. t is nil if the node has not answered. It then takes them only if its processor is like this one.
func prepareFor(t *eligible.Target, fs []eligible.Facts, offer *ferry.Offer) (map[id.Process]libc.Need, error) {
	if t == nil {
		offer.Processor.Kind = fs[0].CPU.Kind()
		return nil, nil
	}
	needs := map[id.Process]libc.Need{}
	offer.Processor.Kind, offer.Processor.Leaf0 = t.CPU.Kind(), fs[0].CPU.Leaf0
	for i, who := range offer.Family() {
		if rs := eligible.JudgeProcessor(&fs[i], t); len(rs) > 0 { // the node may have answered only now
			return nil, &ferry.RefusedError{Refusals: rs}
		}
		p := fs[i].PassageTo(t.CPU)
		offer.Processor.Host |= p.Host
		needs[who] = libc.Need{Sets: p.Sets, Narrow: p.Narrow, Optional: fs[i].Portable}
	}
	return needs, nil
}
