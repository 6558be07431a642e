package release

import "testing"

func TestVersion(t *testing.T) {
	const commit = "0123456789abcdef0123"
	for build, suffix := range map[Build]string{{}: "", {commit, false}: "+0123456789ab", {commit, true}: "+0123456789ab.dirty"} {
		if got, want := build.Version(), "v"+Number+".0"+suffix; got != want {
			t.Errorf("%+v: got %s, want %s", build, got, want)
		}
	}
}
