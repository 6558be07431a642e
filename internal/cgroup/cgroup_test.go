package cgroup

import "testing"

func TestParseHierarchies(t *testing.T) {
	const mounts = `30 23 0:26 / /sys/fs/cgroup ro,nosuid - tmpfs tmpfs ro,mode=755
31 30 0:27 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw
33 30 0:30 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct
34 30 0:31 / /sys/fs/cgroup/mem\040ory rw shared:9 - cgroup cgroup rw,memory
35 30 0:31 / /elsewhere rw - cgroup cgroup rw,memory
`
	hybrid, err1 := hierarchies([]byte(mounts), func(string) string { return "hugetlb\n" })
	if got := hybrid["cpu"]; got != (Dir{Path: "/sys/fs/cgroup/cpu,cpuacct"}) {
		t.Errorf("cpu in %+v", got)
	}
	if got := hybrid["memory"]; got != (Dir{Path: "/sys/fs/cgroup/mem ory"}) {
		t.Errorf("memory in %+v", got)
	}
	unified, err2 := hierarchies([]byte(mounts), func(string) string { return "cpu memory\n" })
	if err1 != nil || err2 != nil {
		t.Fatal(err1, err2)
	}
	for _, c := range []string{"cpu", "memory"} {
		if got := unified[c]; got != (Dir{Path: "/sys/fs/cgroup/unified", V2: true}) {
			t.Errorf("%s in %+v, want v2 to win", c, got)
		}
	}
}

func TestCPUQuotaKeepsTheKernelsLimits(t *testing.T) {
	for _, cpus := range []float64{0.01, 0.05, 0.1, 0.5, 1, 3.5, 64} {
		quota, period := Quota(cpus)
		if quota.Milliseconds() < 1 || period.Milliseconds() > 1000 {
			t.Errorf("%g CPUs: %s in %s; the kernel takes 1ms or more in 1s or less", cpus, quota, period)
		}
		if got := float64(quota) / float64(period); got < cpus*0.999 || got > cpus*1.001 {
			t.Errorf("%g CPUs: %s in %s are %g", cpus, quota, period, got)
		}
	}
}
