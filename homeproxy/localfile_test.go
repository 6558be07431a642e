package homeproxy

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestKeepDescriptorsNamesCalls(t *testing.T) {
	found := 0
	for nr := range uint32(512) {
		if KeepsDescriptors(nr, [6]uint64{}) {
			found++
		}
	}
	if found != len(keepDescriptors) {
		t.Errorf("%d of %d names are found: the list is not sorted, or a name is wrong", found, len(keepDescriptors))
	}
}

// TestFreeDescriptor lets two threads open, close and duplicate descriptors. Home makes their calls in
// any order. Whenever the host names the lowest free descriptor, it must be right.
func TestFreeDescriptor(t *testing.T) {
	named := 0
	rapid.Check(t, func(t *rapid.T) {
		type call struct {
			req  Request
			age  uint64
			res  Result
			made bool
		}
		var f FreeDescriptor
		var calls [2]*call
		used := map[int32]bool{0: true, 2: true}
		lowest := func() (fd int32) {
			for used[fd] {
				fd++
			}
			return fd
		}
		for range 200 {
			i := rapid.SampledFrom([]int{0, 0, 0, 0, 0, 0, 0, 1}).Draw(t, "thread")
			switch c := calls[i]; {
			case c == nil:
				nr := rapid.SampledFrom([]uint32{nrOpen, nrOpen, nrClose, nrClose, nrDup, nrFstat}).Draw(t, "call")
				c = &call{req: Request{Nr: nr, Args: [6]uint64{rapid.Uint64Range(0, 5).Draw(t, "fd")}}}
				calls[i], c.age = c, f.Sent(c.req)
			case !c.made:
				fd := int32(c.req.Args[0])
				switch c.made = true; {
				case c.req.Nr == nrFstat, c.req.Nr == nrOpen && fd == 0, c.req.Nr != nrOpen && !used[fd]:
					c.res.Ret = -einval
				case c.req.Nr == nrClose:
					delete(used, fd)
				default:
					c.res = Result{Ret: int64(lowest()), File: &File{}}
					used[lowest()] = true
				}
			default:
				other := calls[1-i]
				changes := other != nil && other.req.Nr != nrFstat
				f.Answered(c.req, c.res, c.age, changes)
				calls[i] = nil
				if fd, ok := f.Lowest(); ok && !changes {
					if named++; fd != lowest() {
						t.Fatalf("the host would return %d, home %d", fd, lowest())
					}
				}
			}
		}
	})
	if named == 0 {
		t.Error("the host never knew the lowest descriptor")
	}
}

// TestReopening: the shadow keeps the file that it finds only if that is the file of the guest.
func TestReopening(t *testing.T) {
	const copies = "memfd_create pwrite64 pwrite64 fchmod fcntl fcntl lseek"
	le := binary.LittleEndian
	stat := make([]byte, sizeStat)
	le.PutUint64(stat, 0x100fe03) // device 254:4099
	le.PutUint64(stat[statInode:], 7)
	le.PutUint64(stat[statMtime+16:], 1000)
	for _, x := range []struct {
		name               string
		opened, inode, age int64
		want               string
		fails              bool
	}{
		{"the same", 3, 7, 1000, "openat statx fcntl lseek", false},
		{"replaced", 3, 8, 1000, "openat statx close " + copies, false},
		{"a new file with the old inode", 3, 7, 1001, "openat statx close " + copies, false},
		{"removed", -2, 0, 0, "openat " + copies, false},
		{"another descriptor", 4, 7, 1000, "openat close", true},
	} {
		statx := make([]byte, sizeStatx)
		le.PutUint32(statx, 0xfff)
		le.PutUint64(statx[32:], uint64(x.inode))
		le.PutUint64(statx[80:], uint64(x.age))
		le.PutUint64(statx[136:], 4099<<32|254)
		r := NewReopening(&LocalFile{OpenFile: &OpenFile{stat}, FD: 3, Path: "doc", Content: []byte("ab"), At: 1}, false)
		var made []string
		for req, ok := r.Request(); ok; req, ok = r.Request() {
			if _, errno := Lay(req, 1<<30, MaxData); errno != 0 || !MayOwe(req.Nr, req.Args) {
				t.Fatalf("%s: home refuses %+v with errno %d", x.name, req, errno)
			}
			made = append(made, Lookup(req.Nr).Name)
			r.Answered(Result{Ret: map[uint32]int64{nrOpenat: x.opened, nrMemfdCreate: 3, nrPwrite: 1}[req.Nr], Out: []Blob{{Data: statx}}})
		}
		if got := strings.Join(made, " "); got != x.want || r.Copy != slices.Contains(made, "memfd_create") || (r.Err != nil) != x.fails {
			t.Errorf("%s: %s; copy %t, %v", x.name, got, r.Copy, r.Err)
		}
	}
}
