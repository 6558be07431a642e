package homeproxy

import (
	"encoding/binary"

	"mosix/internal/image"
)

// This file adds CPU time used on other nodes to the values that home's kernel reports.

const (
	rusageSize = 144
	clockTick  = 10_000_000 // length of a clock tick of times(2), in ns
)

func addWord(b []byte, n uint64) {
	binary.LittleEndian.PutUint64(b, binary.LittleEndian.Uint64(b)+n)
}

// AddNanos adds ns nanoseconds to the struct timeval or timespec in b. per is 1e6 for a timeval and
// 1e9 for a timespec.
func AddNanos(b []byte, ns, per uint64) {
	part := binary.LittleEndian.Uint64(b[8:]) + ns%1e9/(1e9/per)
	addWord(b, ns/1e9+part/per)
	binary.LittleEndian.PutUint64(b[8:], part%per)
}

// AddRusage adds u to a struct rusage.
func AddRusage(b []byte, u image.Usage) {
	AddNanos(b, u.User, 1e6)
	AddNanos(b[16:], u.Sys, 1e6)
	binary.LittleEndian.PutUint64(b[32:], max(binary.LittleEndian.Uint64(b[32:]), u.MaxRSS))
	addWord(b[64:], u.MinFlt)
	addWord(b[72:], u.MajFlt)
}

// AddTimes adds u to tms_utime and tms_stime of a struct tms, in ticks. Home's kernel has rounded
// its part down, so u is rounded up. If both were rounded down, the sum could be four ticks behind
// the CPU clock of the process.
func AddTimes(b []byte, u image.Usage) {
	addWord(b, (u.User+clockTick-1)/clockTick)
	addWord(b[8:], (u.Sys+clockTick-1)/clockTick)
}

// AddChildTimes adds u to tms_cutime and tms_cstime, with which b begins. It rounds down, like the
// code that mosix puts into the process at home.
func AddChildTimes(b []byte, u image.Usage) {
	addWord(b, u.User/clockTick)
	addWord(b[8:], u.Sys/clockTick)
}

// Rusage returns the struct rusage that a call has written to address a, or nil.
func Rusage(out []Blob, a uint64) []byte { return output(out, a, rusageSize) }

// output returns the data of the blob in out that has address a and length n, or nil.
func output(out []Blob, a uint64, n int) []byte {
	for _, b := range out {
		if a != 0 && uint64(b.Addr) == a && len(b.Data) == n {
			return b.Data
		}
	}
	return nil
}

// Reaped returns the PID of the child that a wait4 or waitid with the result ret has reaped, or 0.
// If the call may have reported only a stop or continue, the callback ended decides.
func Reaped(nr uint32, args [6]uint64, ret int64, out []Blob, ended func(pid int) bool) int {
	const wnowait, unlessExit = 0x01000000, 2 | 8 // WNOWAIT; WSTOPPED | WCONTINUED
	switch {
	case nr == nrWait4 && ret > 0:
		if args[2]&unlessExit == 0 {
			return int(ret)
		}
		if b := output(out, args[1], 4); b != nil {
			if st := binary.LittleEndian.Uint32(b); st&0xff == 0x7f || st == 0xffff {
				return 0
			}
			return int(ret)
		}
		if ended(int(ret)) {
			return int(ret)
		}
	case nr == nrWaitid && ret == 0 && args[3]&wnowait == 0:
		b := output(out, args[2]+16, 12)
		if b == nil {
			return 0
		}
		if pid := int(binary.LittleEndian.Uint32(b)); pid != 0 && (args[3]&unlessExit == 0 || ended(pid)) {
			return pid
		}
	}
	return 0
}

const nrWait4 = 61
