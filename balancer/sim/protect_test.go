package sim

import (
	"cmp"
	"testing"

	"mosix/balancer"
)

// Eight workers on the first of four nodes: protection keeps at home only those that it makes too dear,
// and those for which there is no host.
func TestProtection(t *testing.T) {
	for name, x := range map[string]struct {
		conf        Config
		seconds     float64
		least, most float64 // speedup
	}{
		"compilers":                {Config{Calls: 100}, 2, 3.2, 4},
		"tasks of 100 ms":          {Config{Pool: true, Piped: true, Calls: 30}, 0.1, 3, 4},
		"two filters":              {Config{Workers: 2, Piped: true, Calls: 500}, 20, 0.999, 1.001},
		"eight filters":            {Config{Piped: true, Calls: 500}, 20, 1, 2},
		"one host is too old":      {Config{OldNodes: 1}, 2, 2.4, 3},
		"every host is too old":    {Config{OldNodes: 3}, 2, 0.999, 1.001},
		"long jobs, and old hosts": {Config{OldNodes: 3}, 20, 0.999, 1.001},
	} {
		const work = 400.0
		c := x.conf
		c.Nodes, c.Workers, c.Jobs, c.Lifetime, c.Memory = 4, cmp.Or(c.Workers, 8), int(work/x.seconds), Fixed(x.seconds), Fixed(8<<20)
		c.Policy, c.Births, c.Protect, c.Links = "default", true, true, []balancer.Link{profiles["gige"]}
		r, err := Run(c)
		if err != nil {
			t.Fatal(err)
		}
		if speedup := work / r.LastEndSeconds; speedup < x.least || speedup > x.most {
			t.Errorf("%s: %.2f times as fast, want %g to %g", name, speedup, x.least, x.most)
		}
	}
}
