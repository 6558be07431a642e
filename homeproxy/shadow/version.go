package shadow

import (
	"hash/maphash"
	"os"
	"sync/atomic"

	"mosix/homeproxy"
	"mosix/internal/kern"
	"mosix/internal/samefile"
)

// versions gives the content of files the numbers under which hosts cache it.
//
// A write changes the ctime of a file. So does a store through a mapping, but only if the page was
// clean, and not on tmpfs. So a file is stable if it has no dirty page and its ctime is old. The
// version of a stable file is a hash of its identity, size and times. Any other file gets a new
// version each time, which has half of that hash.
type versions struct {
	seed  maphash.Seed
	clean [mostClean]atomic.Uint64 // the versions of stable files; a collision evicts one
	last  atomic.Uint32            // counts the other versions
}

const (
	unstable = 1 // bit of a version
	// largestStable limits the search for dirty pages, which takes time. No host caches more.
	largestStable = 256 << 20
	mostClean     = 1 << 14
)

func (v *versions) hash(f *homeproxy.File) uint64 {
	return maphash.String(v.seed, f.Device()+f.Identity())&^unstable | 2 // never 0
}

// assign sets Version and Stable in the description is of the open file f.
func (v *versions) assign(f *os.File, is *homeproxy.File) {
	is.Version = v.hash(is)
	settled := kern.Now(kern.ClockRealtime)-is.Changed() >= int64(samefile.Settled) // a further change gets another ctime
	known := &v.clean[is.Version>>2%mostClean]
	if is.Stable = known.Load() == is.Version; is.Stable {
		return
	}
	// A store since is.Stat was read has left a dirty page or another ctime. Fetch finds the latter.
	if is.Stable = settled && (is.Volatile || is.Size() <= largestStable && kern.IsClean(f)); !is.Stable {
		is.Version = uint64(v.last.Add(1))<<32 | uint64(uint32(is.Version)) | unstable
		return
	}
	known.Store(is.Version)
}

// has reports whether a file still has the size and times with which it got a version.
func (v *versions) has(f *homeproxy.File, version uint64) bool {
	h := v.hash(f)
	return version == h || uint32(version) == uint32(h)|unstable
}
