package homeproxy

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// View identifies a /proc file that shows the memory usage and the signals of the process. At home
// such a file describes the shadow, so the host substitutes the guest's values.
type View uint8

// The files, by their names in /proc/PID.
const (
	NoView View = iota
	ViewStatus
	ViewStat
	ViewStatm
	ViewThread // stat of a thread
)

// ViewOf returns the View for path, or NoView if path is not such a file of process pid.
func ViewOf(path string, pid int) View {
	rest, ok := strings.CutPrefix(path, "/proc/"+strconv.Itoa(pid)+"/")
	if !ok {
		return NoView
	}
	task, ofThread := strings.CutPrefix(rest, "task/")
	if ofThread {
		_, rest, _ = strings.Cut(task, "/")
	}
	switch rest {
	case "status":
		return ViewStatus
	case "stat":
		if ofThread {
			return ViewThread
		}
		return ViewStat
	case "statm":
		return ViewStatm
	}
	return NoView
}

// Thread returns the PID or TID that text describes, or 0 if text contains none.
func (v View) Thread(text []byte) int {
	number := text
	if v == ViewStatus {
		_, number, _ = bytes.Cut(text, []byte("\nPid:\t"))
	}
	if i := bytes.IndexFunc(number, func(c rune) bool { return c < '0' || c > '9' }); i >= 0 {
		number = number[:i]
	}
	n, _ := strconv.Atoi(string(number))
	return n
}

// Amend puts the guest's values into text, which home has read from the file v. guest is the
// content of the guest's file v on the host. extra is the size of mosix's own memory in the guest,
// and code the size of its executable part. Both are in bytes, and are subtracted. If text is not
// the beginning of the file, it is returned unchanged.
func (v View) Amend(text, guest []byte, extra, code uint64) []byte {
	switch v {
	case ViewStatus:
		return amendStatus(text, guest, extra>>10, code>>10)
	case ViewStat, ViewThread:
		return amendStat(text, guest, extra)
	case ViewStatm:
		return amendStatm(text, guest, extra>>12)
	}
	return text
}

func amendStatus(text, guest []byte, extra, code uint64) []byte {
	if !bytes.HasPrefix(text, []byte("Name:")) {
		return text
	}
	here, masks := map[string]uint64{}, map[string]string{}
	for line := range strings.Lines(string(guest)) {
		if key, _, _ := strings.Cut(line, ":"); signalLine(key) || key == "SigQ" {
			masks[key] = line
		}
		if key, kb, ok := amount(line); ok {
			here[key] = kb
		}
	}
	if here["VmSize"] == 0 {
		return text
	}
	var out []byte
	for line := range strings.Lines(string(text)) {
		key, _, _ := strings.Cut(line, ":")
		if key == "SigQ" {
			out = append(out, queued(line, masks[key])...)
			continue
		}
		if masks[key] != "" {
			out = append(out, masks[key]...)
			continue
		}
		key, home, ok := amount(line)
		n, there := here[key]
		if !ok || !there {
			out = append(out, line...)
			continue
		}
		switch key {
		case "VmSize":
			n = less(n, extra)
		case "VmPeak":
			n = max(less(n, extra), less(home, extra))
		case "VmHWM":
			n = max(n, home)
		case "VmLib":
			n = less(n, code)
		case "RssFile":
			n += here["RssShmem"] // on the host, copies of mapped files count as shared memory
		case "RssShmem":
			n = home
		}
		out = fmt.Appendf(out, "%s:\t%8d kB\n", key, n)
	}
	return out
}

// signalLine reports whether key names a signal set in /proc/PID/status. These lines are taken from
// the guest.
func signalLine(key string) bool {
	switch key {
	case "SigPnd", "ShdPnd", "SigBlk", "SigIgn", "SigCgt":
		return true
	}
	return false
}

// queued returns home's SigQ line with the count from the host's SigQ line, away, added. SigQ
// counts the signals queued for all processes of the user.
func queued(line, away string) string {
	number := func(line string) (int, string) {
		_, rest, _ := strings.Cut(line, ":\t")
		n, limit, _ := strings.Cut(rest, "/")
		x, _ := strconv.Atoi(n)
		return x, limit
	}
	n, limit := number(line)
	more, _ := number(away)
	return "SigQ:\t" + strconv.Itoa(n+more) + "/" + limit
}

// amount reads a line of /proc/PID/status that contains an amount of memory, in KiB.
func amount(line string) (key string, kb uint64, ok bool) {
	key, value, ok := strings.Cut(line, ":")
	if !ok || !strings.HasPrefix(key, "Vm") && !strings.HasPrefix(key, "Rss") {
		return "", 0, false
	}
	value, ok = strings.CutSuffix(strings.TrimSpace(value), " kB")
	kb, err := strconv.ParseUint(value, 10, 64)
	return key, kb, ok && err == nil
}

func less(a, b uint64) uint64 { return a - min(a, b) }

// statFields splits a line of /proc/PID/stat into the part up to the name, and the fields after it.
// The first of these is field 3 of proc_pid_stat(5). f is nil if the line is not complete.
func statFields(b []byte) (head []byte, f [][]byte) {
	i := bytes.LastIndexByte(b, ')')
	if i < 0 || !bytes.HasSuffix(b, []byte("\n")) {
		return nil, nil
	}
	if f = bytes.Fields(b[i+1:]); len(f) < 50 {
		f = nil
	}
	return b[:i+1], f
}

func joinStat(head []byte, f [][]byte) []byte {
	return append(append(append(bytes.Clone(head), ' '), bytes.Join(f, []byte(" "))...), '\n')
}

// AddTime adds CPU time to utime and stime in text, a line of /proc/PID/stat. The callback used
// returns the ticks to add for the line's PID or TID.
func AddTime(text []byte, used func(tid int) (user, sys uint64)) []byte {
	head, f := statFields(text)
	number, _, _ := bytes.Cut(head, []byte(" "))
	tid, err := strconv.Atoi(string(number))
	if f == nil || err != nil {
		return text
	}
	user, sys := used(tid)
	addTicks(f[14-3:], user, sys)
	return joinStat(head, f)
}

// AddChildTime adds ticks to the CPU time of waited-for children in a line of /proc/PID/stat.
func AddChildTime(text []byte, user, sys uint64) []byte {
	head, f := statFields(text)
	if f == nil {
		return text
	}
	addTicks(f[16-3:], user, sys)
	return joinStat(head, f)
}

// addTicks adds more[i] to the decimal number in f[i].
func addTicks(f [][]byte, more ...uint64) {
	for i, m := range more {
		if n, err := strconv.ParseUint(string(f[i]), 10, 64); err == nil && m > 0 {
			f[i] = strconv.AppendUint(nil, n+m, 10)
		}
	}
}

// Running sets the process state in text, the content of the file v, to R (running).
func Running(v View, text []byte) []byte {
	switch v {
	case ViewStatus:
		if before, rest, ok := bytes.Cut(text, []byte("\nState:\t")); ok {
			if _, after, ok := bytes.Cut(rest, []byte("\n")); ok {
				return slices.Concat(before, []byte("\nState:\tR (running)\n"), after)
			}
		}
	case ViewStat, ViewThread:
		if head, f := statFields(text); f != nil {
			f[0] = []byte("R")
			return joinStat(head, f)
		}
	}
	return text
}

// Uncaught removes the signals in set from the mask of caught signals in text. text is the content
// of the guest's file v on the host.
func (v View) Uncaught(text []byte, set uint64) []byte {
	if set == 0 {
		return text
	}
	switch v {
	case ViewStatus:
		const key, digits = "\nSigCgt:\t", 16
		if i := bytes.Index(text, []byte(key)); i >= 0 && i+len(key)+digits <= len(text) {
			at := text[i+len(key) : i+len(key)+digits]
			if n, err := strconv.ParseUint(string(at), 16, 64); err == nil {
				copy(at, fmt.Sprintf("%016x", n&^set))
			}
		}
	case ViewStat, ViewThread:
		const caught = 34 - 3
		if head, f := statFields(text); f != nil {
			if n, err := strconv.ParseUint(string(f[caught]), 10, 64); err == nil {
				f[caught] = strconv.AppendUint(nil, n&^set, 10)
			}
			return joinStat(head, f)
		}
	}
	return text
}

// amendStat substitutes the guest's vsize and rss (fields 23 and 24 of proc_pid_stat(5)) and its
// signal masks. It adds the guest's page faults to home's.
func amendStat(text, guest []byte, extra uint64) []byte {
	head, f := statFields(text)
	_, here := statFields(guest)
	const size, pages = 23 - 3, 24 - 3
	if f == nil || here == nil {
		return text
	}
	n, err := strconv.ParseUint(string(here[size]), 10, 64)
	if err != nil {
		return text
	}
	f[size], f[pages] = strconv.AppendUint(nil, less(n, extra), 10), here[pages]
	for _, i := range []int{10 - 3, 12 - 3} { // minflt, majflt: home counted up to the move
		a, err1 := strconv.ParseUint(string(f[i]), 10, 64)
		b, err2 := strconv.ParseUint(string(here[i]), 10, 64)
		if err1 == nil && err2 == nil {
			f[i] = strconv.AppendUint(nil, a+b, 10)
		}
	}
	copy(f[31-3:34-3+1], here[31-3:34-3+1]) // signals: pending, blocked, ignored, caught
	const priority, nice = 18 - 3, 19 - 3
	if n, err := strconv.Atoi(string(f[nice])); err == nil && f[priority][0] == '-' {
		f[priority] = strconv.AppendInt(nil, int64(20+n), 10) // hide the shadow's priority boost
	}
	return joinStat(head, f)
}

func amendStatm(text, guest []byte, extra uint64) []byte {
	f, here := bytes.Fields(text), bytes.Fields(guest)
	if len(f) != 7 || len(here) != 7 || !bytes.HasSuffix(text, []byte("\n")) {
		return text
	}
	n, err := strconv.ParseUint(string(here[0]), 10, 64)
	if err != nil {
		return text
	}
	here[0] = strconv.AppendUint(nil, less(n, extra), 10)
	return append(bytes.Join(here, []byte(" ")), '\n')
}
