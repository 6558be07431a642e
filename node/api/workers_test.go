package api

import "testing"

func TestAdviseWidth(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(home, host *Node)
		want   int
	}{
		"just full":        {func(_, _ *Node) {}, 12},
		"host half busy":   {func(_, host *Node) { host.Load = 0.25 }, 8},
		"home half idle":   {func(home, _ *Node) { home.Load = 0.5 }, 0},
		"home overloaded":  {func(home, _ *Node) { home.Load = 1.25 }, 0},
		"home stays":       {func(home, _ *Node) { home.Stay = true }, 0},
		"already spread":   {func(home, _ *Node) { home.Away = 1 }, 0},
		"full of guests":   {func(home, _ *Node) { home.Guests = 4 }, 0},
		"host closed":      {func(_, host *Node) { host.TakesNoGuests = true }, 0},
		"host dead":        {func(_, host *Node) { host.State = NodeDead }, 0},
		"host unreachable": {func(_, host *Node) { host.Unreachable = true }, 0},
		"only if portable": {func(_, host *Node) { host.CPULacks, host.CPUPortable = []string{"other_vendor"}, true }, 0},
		"other processor":  {func(_, host *Node) { host.CPULacks = []string{"avx2"} }, 0},
	} {
		st := Status{Nodes: []Node{{Self: true, State: NodeAlive, CPUs: 4, Speed: 1, Load: 1}, {State: NodeAlive, CPUs: 8, Speed: 2}}}
		tc.change(&st.Nodes[0], &st.Nodes[1])
		got := st.AdviseWidth()
		if (got == nil) != (tc.want == 0) || got != nil && got.Workers != tc.want {
			t.Errorf("%s: got %+v, want %d workers", name, got, tc.want)
		}
	}
}
