package ledger

import (
	"syscall"
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
)

func TestLooksByName(t *testing.T) {
	file := Descriptor{Type: Seekable, File: File{Inode: 7}, Changed: 1}
	missing := Descriptor{Type: Closed, Missing: true}
	written, replaced := Descriptor{File: file.File, Changed: 2}, Descriptor{File: File{Inode: 8}, Changed: 1}
	open, stat, access := named(abi.SysOpenat, "/x", 0), named(abi.SysNewfstatat, "/x", 0), named(syscall.SYS_FACCESSAT, "/x", 0)
	for name, c := range map[string]struct {
		call      homeproxy.Request
		found     Descriptor
		now       Descriptor
		surprises bool
	}{
		"an open file stays":            {open, file, file, false},
		"it is removed before the read": {open, file, Descriptor{}, true},
		"it is replaced":                {open, file, replaced, true},
		"it is written":                 {open, file, written, true},
		"a failed open finds a file":    {open, missing, file, true},
		"a marker stays away":           {access, missing, Descriptor{}, false},
		"a marker comes":                {access, missing, file, true},
		"a file of stat is written":     {stat, file, written, true},
		"it is replaced by another":     {stat, file, replaced, true},
	} {
		h := &home{Ledger: New(), w: newWorld()}
		call := Call{Request: c.call}
		if h.Sort(call, h.w).Action != Probe {
			t.Fatalf("%s: home does not look at the file", name)
		}
		for range 2 {
			h.add(h.SortProbed(call, c.found, h.w).Entries...)
		}
		if all := h.Inputs(); len(all) != 1 || all[0].Differs(c.now) != c.surprises {
			t.Errorf("%s: the inputs are %+v", name, all)
		}
	}
}

func TestShortcutsAreEffects(t *testing.T) {
	for _, c := range []struct {
		nr     uint32
		path   string
		effect bool
	}{
		{abi.SysOpenat, "/dev/stdin", true},
		{abi.SysOpenat, "/dev/fd/3", true},
		{abi.SysNewfstatat, "/proc/7/task/8/fd/3", true},
		{syscall.SYS_READLINKAT, "/proc/self/cwd/link", true},
		{syscall.SYS_READLINKAT, "/proc/self/fd/3", false},
		{abi.SysOpenat, "/proc/self/fd", false},
		{abi.SysOpenat, "/proc/self/fdinfo/3", false},
	} {
		h := &home{Ledger: New(), w: newWorld()}
		if made := h.call(named(c.nr, c.path, 0)); made == c.effect {
			t.Errorf("call %d for %s: made without a copy: %v", c.nr, c.path, made)
		}
	}
}

func TestLooksByDescriptor(t *testing.T) {
	mapping := homeproxy.Request{Nr: abi.SysMmap, Args: [6]uint64{1: 1, 3: abi.MapPrivate, 4: input}}
	read := homeproxy.Request{Nr: abi.SysRead, Args: [6]uint64{0: input, 2: 1}}
	looks := []homeproxy.Request{mapping, read}
	for _, nr := range []uint32{syscall.SYS_GETDENTS64, syscall.SYS_FSTAT, syscall.SYS_FGETXATTR, syscall.SYS_FLISTXATTR} {
		looks = append(looks, request(nr, input, ""))
	}
	for _, r := range looks {
		h := &home{Ledger: New(), w: newWorld()}
		for copies := range 2 {
			h.call(r)
			h.call(r)
			if all := h.Inputs(); len(all) != 1 || all[0].FD != input {
				t.Errorf("call %d after %d copies: the inputs are %+v", r.Nr, copies, all)
			}
			h.commit(h.takeCut())
		}
		if len(h.Inputs()) > 0 {
			t.Errorf("call %d is an input of a later copy", r.Nr)
		}
	}
}
