package sampler

import (
	"fmt"
	"testing"
	"testing/fstest"

	"mosix/balancer/load"
)

func TestCores(t *testing.T) {
	for _, c := range []struct {
		what, atoms string
		siblings    []string
		clocks      []string
		want        load.Cores
	}{
		{"virtual", "", []string{"0", "1", "2", "3"}, []string{"", "", "", ""}, load.Cores{}},
		{"a favoured core", "", []string{"0,2", "1,3", "0,2", "1,3"}, []string{"5000", "4700", "5000", "4700"}, load.Cores{Siblings: 2}},
		{"hybrid", "2-3", []string{"0-1", "0-1", "2", "3"}, []string{"4400", "4400", "3300", "3300"}, load.Cores{Slow: 2, Pace: 0.56, Siblings: 1}},
		{"compact cores", "", []string{"0", "1", "2", "3"}, []string{"5000", "3500", "3500", "3500"}, load.Cores{Slow: 3, Pace: 0.7}},
		{"no topology", "", nil, nil, load.Cores{}},
	} {
		files := fstest.MapFS{"system/cpu/online": {Data: []byte("0,1-3\n")}, "cpu_atom/cpus": {Data: []byte(c.atoms)}}
		for i, list := range c.siblings {
			files[fmt.Sprintf("system/cpu/cpu%d/topology/thread_siblings_list", i)] = &fstest.MapFile{Data: []byte(list)}
			files[fmt.Sprintf("system/cpu/cpu%d/cpufreq/cpuinfo_max_freq", i)] = &fstest.MapFile{Data: []byte(c.clocks[i])}
		}
		if got, online := coresOf(files); got != c.want || online != 4 {
			t.Errorf("%s: %+v of %d", c.what, got, online)
		}
	}
}

func FuzzCPUList(f *testing.F) {
	f.Add("0-3,8,9-65535,-1,x")
	f.Fuzz(func(t *testing.T, text string) {
		if n := len(cpuList(text)); n > 8192 {
			t.Errorf("%d processors", n)
		}
	})
}
