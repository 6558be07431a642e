package shadow

import "testing"

// A path that only looks like one in a proc file system is not changed.
func TestBelowProc(t *testing.T) {
	s := &Shadow{sandbox: sandbox{inProc: 123}}
	for link, want := range map[string]string{
		"/proc/123/mem":      "/proc/123/mem",
		"/mnt/1123/status":   "/mnt/1123/status",
		"/123/":              "/123/", // no descriptor leads there
		"/srv/p/123/status":  "/srv/p/123/status",
		"socket:[123/]":      "socket:[123/]",
		"/mnt/0123/123/maps": "/mnt/0123/123/maps",
	} {
		if got := s.belowProc("/dev/null", link); got != want {
			t.Errorf("%s became %s, want %s", link, got, want)
		}
	}
	if got := s.belowProc("/proc/self/status", "/mnt/p/1123/123/status"); got != "/proc/123/status" {
		t.Errorf("in another mount of proc it became %s", got)
	}
	if got := s.belowProc("/proc/self/status", "/mnt/p/1123/status"); got != "/mnt/p/1123/status" {
		t.Errorf("another process's file became %s", got)
	}
}
