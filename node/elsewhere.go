package node

import (
	"context"
	"slices"
	"strings"
	"sync"

	"mosix/internal/image"
	"mosix/migrator/eligible"
	"mosix/node/api"
)

// elsewhere returns the refusals that apply to the family fs only on some nodes, because their
// processor or kernel lacks a feature. Nodes with the same reasons are named in the same refusals.
func (tg *targets) elsewhere(ctx context.Context, fs []eligible.Facts, asker eligible.Asker) (out image.Refusals) {
	var (
		wg sync.WaitGroup
		mu sync.Mutex
		ts []eligible.Target
	)
	for _, m := range tg.cluster.peer.Members() {
		if m.Self || stateOf(m) != api.NodeAlive {
			continue
		}
		wg.Go(func() {
			if t := tg.targetOf(ctx, m.Name); t != nil {
				mu.Lock()
				defer mu.Unlock()
				ts = append(ts, *t)
			}
		})
	}
	wg.Wait()
	return onlyThere(ts, func(t *eligible.Target) image.Refusals { return eligible.JudgeFamily(fs, asker, t) })
}

// onlyThere returns the refusals that judge gives for a node in ts, but not for a nil target. They
// are sorted by node name.
func onlyThere(ts []eligible.Target, judge func(*eligible.Target) image.Refusals) (out image.Refusals) {
	everywhere := judge(nil)
	slices.SortFunc(ts, func(a, b eligible.Target) int { return strings.Compare(a.Name, b.Name) })
	var keys []string
	same := map[string][]string{} // names of nodes with the same refusals
	example := map[string]eligible.Target{}
	there := func(t eligible.Target) image.Refusals {
		return slices.DeleteFunc(judge(&t), func(r image.Refusal) bool { return slices.Contains(everywhere, r) })
	}
	for _, t := range ts {
		name := t.Name
		t.Name = ""
		key := there(t).String()
		if key == "" {
			continue
		}
		if same[key] == nil {
			keys, example[key] = append(keys, key), t
		}
		same[key] = append(same[key], name)
	}
	for _, key := range keys {
		t := example[key]
		t.Name = strings.Join(same[key], ", ")
		out = append(out, there(t)...)
	}
	return out
}
