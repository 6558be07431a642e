package procfs

import (
	"bytes"
	"fmt"
	"strings"

	"mosix/internal/abi"
	"mosix/internal/mem"
)

// Area is one line of /proc/PID/maps.
type Area struct {
	mem.Range
	Prot   uint8 // abi.ProtRead | abi.ProtWrite | abi.ProtExec
	Shared bool  // MAP_SHARED
	Offset uint64
	Dev    Dev    // device number of the file's file system
	Inode  uint64 // 0 without a file
	// Name is a path, a name such as "[heap]", or empty. Line breaks in it are written as \012. The
	// suffix " (deleted)" means that the file was deleted, or that its real name ends with this
	// text.
	Name string
}

// Readable reports whether the process may read the area.
func (a *Area) Readable() bool { return a.Prot&abi.ProtRead != 0 }

// Writable reports whether the process may write the area now.
func (a *Area) Writable() bool { return a.Prot&abi.ProtWrite != 0 }

// Executable reports whether the process may execute the area.
func (a *Area) Executable() bool { return a.Prot&abi.ProtExec != 0 }

const deletedSuffix = " (deleted)"

// Deleted reports whether the name has the suffix " (deleted)".
func (a *Area) Deleted() bool { return strings.HasSuffix(a.Name, deletedSuffix) }

// Path returns the name without the suffix " (deleted)".
func (a *Area) Path() string { return strings.TrimSuffix(a.Name, deletedSuffix) }

// String returns the line as the kernel writes it, without the padding.
func (a *Area) String() string {
	perms := []byte("---p")
	for i, p := range []uint8{abi.ProtRead, abi.ProtWrite, abi.ProtExec} {
		if a.Prot&p != 0 {
			perms[i] = "rwx"[i]
		}
	}
	if a.Shared {
		perms[3] = 's'
	}
	s := fmt.Sprintf("%08x-%08x %s %08x %02x:%02x %d", uint64(a.Start), uint64(a.End), perms, a.Offset, a.Dev.Major, a.Dev.Minor, a.Inode)
	if a.Name != "" {
		s += " " + a.Name
	}
	return s
}

// ParseMaps parses /proc/PID/maps.
func ParseMaps(b []byte) ([]Area, error) {
	out := make([]Area, 0, bytes.Count(b, []byte{'\n'})+1)
	var last string // consecutive areas of one file share this string
	err := EachArea(b, func(a Area, name []byte) error {
		if string(name) != last {
			last = string(name)
		}
		a.Name = last
		out = append(out, a)
		return nil
	})
	return out, err
}

// EachArea calls f for every line of /proc/PID/maps. The area has no Name: f gets the name as
// bytes, which it must not keep.
func EachArea(b []byte, f func(a Area, name []byte) error) error {
	for n := 1; len(b) > 0; n++ {
		var line []byte
		line, b = cutLine(b)
		a, name, err := parseArea(line)
		if err == nil {
			err = f(a, name)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", n, err)
		}
	}
	return nil
}

func parseArea(line []byte) (a Area, name []byte, err error) {
	s := scanner{b: line}
	a.Start = mem.Addr(s.hex())
	s.want('-')
	a.End = mem.Addr(s.hex())
	s.want(' ')
	if s.err == nil && len(s.b) < 5 {
		return a, nil, errShort
	}
	if s.err != nil {
		return a, nil, s.err
	}
	if a.End <= a.Start {
		return a, nil, fmt.Errorf("area %s is empty", a.Range)
	}
	for i, p := range [...]uint8{abi.ProtRead, abi.ProtWrite, abi.ProtExec} {
		switch s.b[i] {
		case "rwx"[i]:
			a.Prot |= p
		case '-':
		default:
			return a, nil, fmt.Errorf("permissions %q are unknown", s.b[:4])
		}
	}
	switch s.b[3] {
	case 's':
		a.Shared = true
	case 'p':
	default:
		return a, nil, fmt.Errorf("permissions %q are unknown", s.b[:4])
	}
	s.b = s.b[4:]
	s.want(' ')
	a.Offset = s.hex()
	s.want(' ')
	a.Dev.Major = uint32(s.hex())
	s.want(':')
	a.Dev.Minor = uint32(s.hex())
	s.want(' ')
	a.Inode = s.uint()
	if s.err == nil && len(s.b) > 0 && s.b[0] != ' ' {
		s.err = errNumber
	}
	return a, s.rest(), s.err
}

// VMFlags are the two-letter codes of an area in /proc/PID/smaps, separated by blanks: "rd wr mr mw
// me ac".
type VMFlags string

// Has reports whether f contains the two-letter code.
func (f VMFlags) Has(code string) bool {
	for i := 0; i+2 <= len(f); i += 3 {
		if string(f[i:i+2]) == code {
			return true
		}
	}
	return false
}

// Codes of VMFlags.
const (
	FlagHugetlb     = "ht" // pages of hugetlbfs
	FlagUffdMissing = "um" // registered with a userfaultfd for missing pages
	FlagUffdWP      = "uw" // registered with a userfaultfd for write protection
	FlagUffdMinor   = "ui"
	FlagIO          = "io" // memory of a device
	FlagPFNMap      = "pf" // pages without a struct page
	FlagSealed      = "sl" // mseal: can be neither unmapped nor changed
	FlagShadowStack = "ss"
	FlagLocked      = "lo" // mlock
)

// Smap is an area with those fields of /proc/PID/smaps that a move needs.
type Smap struct {
	Area
	Flags         VMFlags
	ProtectionKey int  // 0 if the processor has no protection keys
	HasClean      bool // a resident page is not dirty
}

// ParseSmaps parses /proc/PID/smaps, or maps.
func ParseSmaps(b []byte) ([]Smap, error) {
	var out []Smap
	var last string
	for n := 1; len(b) > 0; n++ {
		var line []byte
		line, b = cutLine(b)
		// A key begins with a capital letter; an address does not.
		if len(line) == 0 || line[0] < 'A' || line[0] > 'Z' {
			a, name, err := parseArea(line)
			if err != nil {
				return out, fmt.Errorf("line %d: %w", n, err)
			}
			if string(name) != last {
				last = string(name)
			}
			a.Name = last
			out = append(out, Smap{Area: a})
			continue
		}
		if len(out) == 0 {
			return nil, fmt.Errorf("line %d: a value before the first area", n)
		}
		m := &out[len(out)-1]
		colon := bytes.IndexByte(line, ':')
		if colon < 0 {
			return out, fmt.Errorf("line %d: no colon", n)
		}
		s := scanner{b: line[colon+1:]}
		switch string(line[:colon]) {
		case "VmFlags":
			m.Flags = VMFlags(bytes.TrimRight(s.rest(), " "))
		case "Private_Clean", "Shared_Clean":
			m.HasClean = m.HasClean || s.uint() > 0
		case "ProtectionKey":
			m.ProtectionKey = int(s.uint())
		}
		if s.err != nil {
			return out, fmt.Errorf("line %d: %s: %w", n, line[:colon], s.err)
		}
	}
	return out, nil
}
