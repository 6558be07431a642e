package feature

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"mosix/internal/abi"
	"mosix/internal/cgroup"
	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/procfs"
)

// missing returns ErrNotSupported, wrapped with a formatted reason.
func missing(format string, a ...any) error {
	return fmt.Errorf("%w: %s", ErrNotSupported, fmt.Sprintf(format, a...))
}

// root checks for the capabilities that every agent needs.
func root() error {
	const (
		sysPtrace = 1 << 19
		sysAdmin  = 1 << 21
		netAdmin  = 1 << 12
		need      = sysPtrace | sysAdmin | netAdmin
	)
	st, err := procfs.Default.Status(os.Getpid())
	if caps := st.Caps.Effective; err == nil && (os.Geteuid() != 0 || caps&need != need) {
		return fmt.Errorf("uid %d with capabilities %x: %w", os.Geteuid(), caps, syscall.EPERM)
	}
	return err
}

func ptraceSeize() error {
	return withChild(func(c *child) error {
		// The child is attached by PTRACE_TRACEME. Detach it with a SIGSTOP, so that it waits to be
		// seized.
		if err := kern.Detach(c.pid, int(syscall.SIGSTOP)); err != nil {
			return err
		}
		if _, _, err := kern.Wait(c.pid, syscall.WUNTRACED); err != nil {
			return err
		}
		if err := kern.Seize(c.pid, kern.OptExitKill); err != nil {
			return err
		}
		if err := kern.Interrupt(c.pid); err != nil {
			return err
		}
		_, event, err := c.wait()
		if err == nil && event != kern.EventStop {
			return missing("a seized process stopped with event %d", event)
		}
		return err
	})
}

func ptraceRseq() error {
	return withChild(func(c *child) error {
		_, err := kern.GetRseq(c.pid)
		return err
	})
}

func suspendSeccomp() error {
	return withChild(func(c *child) error {
		return kern.SetOptions(c.pid, kern.OptExitKill|kern.OptSuspendFilter)
	})
}

func xstate() error {
	return withChild(func(c *child) error {
		b, err := kern.GetXState(c.pid)
		if err != nil {
			return err
		}
		return kern.SetXState(c.pid, b)
	})
}

func processVM() error {
	return withChild(func(c *child) error {
		want := []byte("from one process to another")
		if err := c.write(c.scratch, want); err != nil {
			return err
		}
		got := make([]byte, len(want))
		if err := c.read(c.scratch, got); err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return missing("read back %q", got)
		}
		return nil
	})
}

func pidfd() error {
	return withChild(func(c *child) error {
		fd, err := c.call(abi.SysPidfdOpen, uint64(c.pid), 0)
		if err != nil {
			return err
		}
		f, err := c.take(fd, "taken")
		if err != nil {
			return err
		}
		defer f.Close()
		ended, err := kern.PidfdWait(f, 0)
		if err == nil && ended {
			return missing("the pidfd of a running process says that it has ended")
		}
		return err
	})
}

func kcmp() error {
	const sysKcmp, kcmpVM = 312, 1
	self := uint64(os.Getpid())
	return withChild(func(c *child) error {
		n, err := c.call(sysKcmp, uint64(c.pid), uint64(c.pid), kcmpVM)
		if err != nil || n != 0 {
			return errors.Join(err, differs(n, 0))
		}
		n, err = c.call(sysKcmp, uint64(c.pid), self, kcmpVM)
		if err == nil && n == 0 {
			return missing("two processes seem to share their memory")
		}
		return err
	})
}

func differs(got, want uint64) error {
	if got == want {
		return nil
	}
	return missing("the kernel answered %d, want %d", got, want)
}

// seccompFlags checks whether the kernel knows these flags of seccomp. Without a filter the call
// fails with EFAULT, but only after the kernel has accepted the flags.
func seccompFlags(flags uint64) error {
	return withChild(func(c *child) error {
		if _, err := c.call(abi.SysSeccomp, abi.SeccompSetFilter, flags, 0); !errors.Is(err, syscall.EFAULT) {
			return fmt.Errorf("seccomp with flags %#x: %w", flags, err)
		}
		return nil
	})
}

func seccompWaitKillable() error {
	return seccompFlags(abi.SeccompNewListener | abi.SeccompWaitKill)
}

func seccompTSyncESRCH() error {
	return seccompFlags(abi.SeccompNewListener | abi.SeccompTSync | abi.SeccompTSyncESRCH)
}

// withListener runs fn with a child whose seccomp filter reports getppid to listener and allows all
// other calls. flags has additional SECCOMP_FILTER_FLAG_* bits.
func withListener(flags uint64, fn func(c *child, listener *os.File) error) error {
	const (
		ldNr, jeq, ret   = 0x20, 0x15, 0x06 // BPF_LD|BPF_W|BPF_ABS, BPF_JMP|BPF_JEQ|BPF_K, BPF_RET|BPF_K
		notify, allow    = 0x7fc00000, 0x7fff0000
		progOff, progLen = 64, 4
	)
	return withChild(func(c *child) error {
		b := make([]byte, progOff, progOff+8*progLen)
		binary.LittleEndian.PutUint16(b, progLen)
		binary.LittleEndian.PutUint64(b[8:], uint64(c.scratch)+progOff)
		for _, i := range [progLen]struct {
			code   uint16
			jt, jf uint8
			k      uint32
		}{{ldNr, 0, 0, 0}, {jeq, 0, 1, syscall.SYS_GETPPID}, {ret, 0, 0, notify}, {ret, 0, 0, allow}} {
			b = binary.LittleEndian.AppendUint16(b, i.code)
			b = append(b, i.jt, i.jf)
			b = binary.LittleEndian.AppendUint32(b, i.k)
		}
		if err := c.write(c.scratch, b); err != nil {
			return err
		}
		if _, err := c.call(abi.SysPrctl, abi.PrSetNoNewPrivs, 1, 0, 0, 0); err != nil {
			return err
		}
		fd, err := c.call(abi.SysSeccomp, abi.SeccompSetFilter, abi.SeccompNewListener|flags, uint64(c.scratch))
		if err != nil {
			return fmt.Errorf("seccomp with a listener: %w", err)
		}
		f, err := c.take(fd, "listener")
		if err != nil {
			return err
		}
		defer f.Close()
		return fn(c, f)
	})
}

// notify makes the child call getppid, and returns the seccomp notification.
func (c *child) notify(listener *os.File) (n kern.Notif, err error) {
	if err := c.start(syscall.SYS_GETPPID); err != nil {
		return n, err
	}
	const limit = 30 * time.Second // a busy machine can need more than a second
	if in, _ := kern.PollIn(listener, limit); !in {
		return n, fmt.Errorf("the seccomp notification did not arrive within %v", limit)
	}
	return n, kern.NotifRecv(listener, &n)
}

func seccompNotify() error {
	return withListener(0, func(c *child, listener *os.File) error {
		const answer = 4711
		n, err := c.notify(listener)
		if err != nil {
			return err
		}
		if err := kern.NotifSend(listener, n.ID, answer, false); err != nil {
			return err
		}
		got, err := c.finish()
		return errors.Join(err, differs(got, answer))
	})
}

func seccompSyncWakeUp() error {
	return withListener(0, func(_ *child, listener *os.File) error { return kern.NotifSyncWakeUp(listener) })
}

// withArmed runs fn with a child that has an area of populated pages. The area is registered with a
// userfaultfd for write protection.
func withArmed(pages uint64, fn func(c *child, area mem.Range) error) error {
	const userModeOnly = 1
	return withChild(func(c *child) error {
		a, err := c.call(abi.SysMmap, 0, pages*mem.PageSize, abi.ProtRead|abi.ProtWrite, abi.MapPrivate|abi.MapAnonymous, ^uint64(0), 0)
		if err != nil {
			return err
		}
		area := mem.Range{Start: mem.Addr(a), End: mem.Addr(a + pages*mem.PageSize)}
		if err := c.write(area.Start, make([]byte, area.Len())); err != nil {
			return err
		}
		fd, err := c.call(abi.SysUserfaultfd, syscall.O_CLOEXEC|syscall.O_NONBLOCK|userModeOnly)
		if err != nil {
			return fmt.Errorf("userfaultfd: %w", err)
		}
		f, err := c.take(fd, "userfaultfd")
		if err != nil {
			return err
		}
		defer f.Close()
		if err := kern.UffdOpen(f); err != nil {
			return err
		}
		if err := kern.UffdRegister(f, area); err != nil {
			return err
		}
		return fn(c, area)
	})
}

func uffdWPAsync() error {
	return withArmed(4, func(*child, mem.Range) error { return nil })
}

// pagemapScan protects an area, writes to one page of it with process_vm_writev, and checks that
// exactly this page is reported.
func pagemapScan() error {
	return withArmed(4, func(c *child, area mem.Range) error {
		f, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", c.pid))
		if err != nil {
			return err
		}
		defer f.Close()
		buf := make([]kern.PageRegion, 8)
		if _, _, err := kern.WatchPages(f, area, true, 0, buf); err != nil {
			return err
		}
		written := mem.Range{Start: area.Start + mem.PageSize, End: area.Start + 2*mem.PageSize}
		if err := c.write(written.Start, []byte{1}); err != nil {
			return err
		}
		found, _, err := kern.WatchPages(f, area, true, 0, buf)
		if err != nil {
			return err
		}
		found = slices.DeleteFunc(found, func(r kern.PageRegion) bool { return r.Categories&kern.PageWritten == 0 })
		if len(found) != 1 || found[0].Range != written {
			return missing("after a write to %v it reported %v", written, found)
		}
		return nil
	})
}

// setTID creates a PID namespace with an init, and in it a process with a chosen PID.
func setTID() error {
	return withChild(func(c *child) error {
		if err := c.unshare(newPID); err != nil {
			return err
		}
		first, _, err := c.fork(0)
		if err != nil {
			return err
		}
		const want = 31234
		_, n, err := first.fork(want)
		return errors.Join(err, differs(n, want))
	})
}

// The clone flags that create each kind of namespace.
const (
	newPID   = syscall.CLONE_NEWPID
	newMount = syscall.CLONE_NEWNS
	newNet   = syscall.CLONE_NEWNET
	newIPC   = syscall.CLONE_NEWIPC
	newUTS   = syscall.CLONE_NEWUTS
	newUser  = syscall.CLONE_NEWUSER
	newTime  = abi.CloneNewTime
)

func namespace(flag uint64) func() error {
	return func() error {
		return withChild(func(c *child) error {
			err := c.unshare(flag)
			if errors.Is(err, syscall.ENOSPC) {
				return missing("the limit in /proc/sys/user does not allow another namespace of this kind")
			}
			return err
		})
	}
}

// timeOffsets sets the clocks of a time namespace ahead and reads them in a process inside.
func timeOffsets() error {
	const ahead = 1_000_000 // seconds
	return withChild(func(c *child) error {
		if err := c.unshare(newTime); err != nil {
			return err
		}
		offsets := fmt.Sprintf("monotonic %d 0\nboottime %d 0\n", ahead, ahead)
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/timens_offsets", c.pid), []byte(offsets), 0); err != nil {
			return err
		}
		inside, _, err := c.fork(0)
		if err != nil {
			return err
		}
		if _, err := inside.call(abi.SysClockGettime, uint64(kern.ClockMonotonic), uint64(inside.scratch)); err != nil {
			return err
		}
		b := make([]byte, 8)
		if err := inside.read(inside.scratch, b); err != nil {
			return err
		}
		there, here := int64(binary.LittleEndian.Uint64(b)), kern.Now(kern.ClockMonotonic)/int64(time.Second)
		if d := there - here; d < ahead-10 || d > ahead+10 {
			return missing("a clock that was set %d s ahead is %d s ahead", ahead, d)
		}
		return nil
	})
}

func memfdSeal() error {
	f, err := kern.Memfd("mosix-probe", mem.PageSize)
	if err != nil {
		return err
	}
	defer f.Close()
	if !kern.Sealed(f) {
		return missing("seals were accepted and are not there")
	}
	if err := f.Truncate(0); !errors.Is(err, syscall.EPERM) {
		return missing("a sealed file was truncated: %v", err)
	}
	return nil
}

func mmMap() error {
	const mapSize, wantSize = 15, 104 // PR_SET_MM_MAP_SIZE, sizeof(struct prctl_mm_map)
	return withChild(func(c *child) error {
		if _, err := c.call(abi.SysPrctl, abi.PrSetMM, mapSize, uint64(c.scratch), 0, 0); err != nil {
			return err
		}
		b := make([]byte, 4)
		if err := c.read(c.scratch, b); err != nil {
			return err
		}
		return differs(uint64(binary.LittleEndian.Uint32(b)), wantSize)
	})
}

func mapFiles() error {
	const protRW, shared = abi.ProtRead | abi.ProtWrite, abi.MapShared
	return withChild(func(c *child) error {
		if err := c.write(c.scratch, []byte("mosix-probe\x00")); err != nil {
			return err
		}
		fd, err := c.call(abi.SysMemfdCreate, uint64(c.scratch), 0)
		if err != nil {
			return err
		}
		a, err := c.call(abi.SysMmap, 0, mem.PageSize, protRW, shared, fd, 0)
		if err != nil {
			return err
		}
		f, err := os.Open(procfs.Default.MapFile(c.pid, mem.Range{Start: mem.Addr(a), End: mem.Addr(a + mem.PageSize)}))
		if err != nil {
			return err
		}
		return f.Close()
	})
}

// remapVDSO unmaps the child's vDSO and maps it at a free address.
func remapVDSO() error {
	return withChild(func(c *child) error {
		old, err := kernelAreas(c.pid)
		if err != nil {
			return err
		}
		if len(old) == 0 {
			return missing("a fresh process has no vDSO")
		}
		for _, r := range old {
			if _, err := c.call(abi.SysMunmap, uint64(r.Start), r.Len()); err != nil {
				return err
			}
		}
		const at = 0x200000000000
		if _, err := c.call(abi.SysArchPrctl, abi.ArchMapVDSO64, at); err != nil {
			return fmt.Errorf("ARCH_MAP_VDSO_64: %w", err)
		}
		now, err := kernelAreas(c.pid)
		if err != nil {
			return err
		}
		if len(now) == 0 || now[0].Start != at {
			return missing("the vDSO was asked for at %#x and is at %v", uint64(at), now)
		}
		return nil
	})
}

// kernelAreas finds the vDSO and its data pages in the memory of process pid.
func kernelAreas(pid int) (rs []mem.Range, err error) {
	maps, err := procfs.Default.Maps(pid)
	for _, a := range maps {
		if a.Name == "[vdso]" || strings.HasPrefix(a.Name, "[vvar") {
			rs = append(rs, a.Range)
		}
	}
	return rs, err
}

func fsgsBase() error {
	const bit = 1 << 1
	aux, err := procfs.Default.Auxv(os.Getpid())
	if caps, _ := aux.Get(procfs.AtHWCap2); err == nil && caps&bit == 0 {
		return missing("the kernel does not let programs use RDFSBASE, WRFSBASE and the like")
	}
	return err
}

// cpuQuota looks for a mounted cgroup hierarchy with the cpu controller.
func cpuQuota() error {
	all, err := cgroup.Find()
	if err != nil {
		return err
	}
	if cpu, ok := all["cpu"]; ok {
		if _, err := os.Stat(filepath.Join(cpu.Path, "cpu.cfs_quota_us")); err == nil || cpu.V2 {
			return nil
		}
	}
	return missing("no cgroup hierarchy with the cpu controller is mounted")
}

func schedstat() error {
	s, err := procfs.Default.SchedStat(os.Getpid(), os.Getpid())
	if err == nil && s.CPU == 0 {
		return missing("/proc/self/schedstat counts no CPU time")
	}
	return err
}
