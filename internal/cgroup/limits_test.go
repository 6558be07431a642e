package cgroup

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

func TestLimitOfAGroup(t *testing.T) {
	oneCPU := Limit{}
	if runtime.NumCPU() > 1 {
		oneCPU.CPUs = 1
	}
	for name, c := range map[string]struct {
		v2    bool
		files map[string]string
		want  Limit
	}{
		"none in v2":    {true, map[string]string{"cpu.max": "max 100000", "memory.max": "max", "memory.high": "max", "cpuset.cpus": ""}, Limit{}},
		"none in v1":    {false, map[string]string{"cpu.cfs_quota_us": "-1", "memory.limit_in_bytes": "9223372036854771712"}, Limit{}},
		"quota in v2":   {true, map[string]string{"cpu.max": "5000 100000"}, Limit{CPUs: 0.05}},
		"quota in v1":   {false, map[string]string{"cpu.cfs_quota_us": "10000", "cpu.cfs_period_us": "50000"}, Limit{CPUs: 0.2}},
		"all CPUs":      {true, map[string]string{"cpu.max": "90000000 1000", "cpuset.cpus": "0-4095"}, Limit{}},
		"cpuset":        {true, map[string]string{"cpuset.cpus": "1"}, oneCPU},
		"memory in v2":  {true, map[string]string{"memory.max": "8192", "memory.high": "4096", "memory.swap.max": "0"}, Limit{Memory: 4096, Ceiling: 8192}},
		"only throttle": {true, map[string]string{"memory.max": "max", "memory.high": "4096"}, Limit{Memory: 4096}},
		"memory in v1":  {false, map[string]string{"memory.limit_in_bytes": "8192", "memory.memsw.limit_in_bytes": "8192"}, Limit{Memory: 8192, Ceiling: 8192}},
	} {
		d := Dir{Path: t.TempDir(), V2: c.v2}
		for file, text := range c.files {
			if err := os.WriteFile(filepath.Join(d.Path, file), []byte(text+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, what := d.limit(); got != c.want || (what == "") != (got == Limit{}) {
			t.Errorf("%s: got %+v, %q; want %+v", name, got, what, c.want)
		}
	}
}

func FuzzCountCPUs(f *testing.F) {
	f.Add("0-3,8")
	f.Add("7-2,,-")
	f.Fuzz(func(t *testing.T, list string) {
		if countCPUs(list+",5") != countCPUs(list)+1 {
			t.Error("one more processor was not counted")
		}
	})
}
