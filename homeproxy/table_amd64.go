package homeproxy

import (
	"math"
	"slices"
	"sort"

	"mosix/internal/abi"
)

// buildTable joins the three parts of the table, and sorts the rows by call number.
func buildTable() []Row {
	rows := slices.Concat(callsFrom0(), callsFrom156(), callsFrom314())
	sort.Slice(rows, func(i, j int) bool { return rows[i].Nr < rows[j].Nr })
	return rows
}

// Sizes of structures of linux/amd64, in bytes.
const (
	sizeStat      = 144
	sizeTimespec  = 16
	sizeTimeval   = 16
	sizeRusage    = 144
	sizeSiginfo   = 128
	sizeSigevent  = 64
	sizeItimer    = 32
	sizeStatfs    = 120
	sizeStatx     = 256
	sizeTimex     = 208
	sizeRlimit    = 16
	sizePollFD    = 8
	sizeEpollEvt  = 12
	sizeIOVec     = 16
	sizeMsghdr    = 56
	sizeMMsghdr   = 64
	maxPath       = 4096
	maxXattr      = 65536
	maxSockaddr   = 128
	maxSockopt    = 65536
	maxIOVecs     = 1024
	maxPollFDs    = 65536
	maxSelectBits = 1 << 20
)

// Notes that several rows share.
const (
	noteBirth     = "a thread is made at home first, then on the host with the same number; for anything else the process comes home"
	noteFork      = "the child needs the memory of its parent at home"
	noteExec      = "the new program inherits timers, CPU time and pending signals, which are on the host"
	noteImage     = "changes the program itself, or inspects it"
	noteIDs       = "changed at home, for this thread; then home checks that the process may still be away"
	noteMemory    = "changes or shows memory, which is on the host"
	noteRelative  = "the host's agent copies one range of up to 64 MiB between two members of a family, if home's kernel permits that"
	notePrivilege = "administers the machine: the process does it at home"
	noteLocal     = "uses only the caller's own memory or thread"
	noteSignals   = "from then on its signals, if blocked, are pending at home, where the descriptor is"
	noteAIO       = "the kernel keeps addresses of the program after the call"
)

// callsFrom0 holds the calls 0 to 155.
func callsFrom0() []Row {
	return []Row{
		home(0, "read", dsc("fd"), of(DataOut, "buf", 2), val("count")).block(512).xfer(TransferRead),
		home(1, "write", dsc("fd"), of(DataIn, "buf", 2), val("count")).block(512).xfer(TransferSend),
		home(2, "open", str("pathname"), num("flags"), num("mode")).block(512).follows(),
		home(3, "close", dsc("fd")),
		home(4, "stat", str("pathname"), wr("statbuf", sizeStat)),
		home(5, "fstat", dsc("fd"), wr("statbuf", sizeStat)),
		home(6, "lstat", str("pathname"), wr("statbuf", sizeStat)),
		home(7, "poll", rwN("fds", 1, sizePollFD).over(maxPollFDs, einval).when(OnInterrupt).inPlace(), num("nfds"), num("timeout")).
			block(516).time(2, TimeoutMillis).
			note("the kernel's restart block keeps the address of fds: the shadow has them at the same address"),
		home(8, "lseek", dsc("fd"), val("offset"), num("whence")),
		come(9, "mmap", "").args(ptr("addr"), val("length"), num("prot"), val("flags"), dsc("fd"), val("offset")).byHand().
			rule(Guest, bits(3, ^uint64(mmapHarmless), mapPrivate|mapAnonymous)).
			rule(Both, bits(3, ^uint64(mmapOfFile), mapPrivate)).
			rule(Both, bits(3, ^uint64(mmapOfFile), mapShared)).
			rule(Both, bits(3, ^uint64(0), abi.MapDroppable|mapAnonymous)).
			rule(Both, isNull(0), bits(3, ^uint64(0), hugePrivate)).
			note("Guest: private anonymous memory, without MAP_HUGETLB and MAP_LOCKED. " +
				"Both: a regular file whose descriptor is open only for reading. Home maps it, too, " +
				"and the mapped content travels once. If another process writes to the file, the process comes home before it gets any later result. " +
				"The guest's kernel maps MAP_DROPPABLE memory. A request for private huge pages fails if home has none. ComeHome: devices, huge pages, locked memory, files whose descriptor is open for writing, memory that is shared for " +
				"writing, sparse files on tmpfs, and more files than the host has room for"),
		both(10, "mprotect", ptr("addr"), val("len"), num("prot")).byHand().rule(Guest, bits(2, abi.ProtExec, 0)).
			note("the guest's kernel makes the call; to make a mapped file executable the process comes home, where its mount may forbid that"),
		guest(11, "munmap", ptr("addr"), val("length")).note(noteLocal + "; for a writable shared mapping of a memfd or a removed file the process comes home"),
		guest(12, "brk", ptr("addr")).note(noteLocal),
		both(13, "rt_sigaction", num("signum"), ptr("act"), ptr("oldact"), val("sigsetsize")).byHand().mask().
			note("the guest keeps its handlers; the shadow learns which signals are caught, ignored or have the default action. To set the default action for a fault that may leave a core file, the process comes home"),
		guest(14, "rt_sigprocmask", num("how"), ptr("set"), ptr("oldset"), val("sigsetsize")).
			note("the mask travels with each call that needs it"),
		guest(15, "rt_sigreturn").note(noteLocal),
		ioctlRow(),
		home(17, "pread64", dsc("fd"), of(DataOut, "buf", 2), val("count"), val("offset")).block(512).xfer(TransferRead).at(3),
		home(18, "pwrite64", dsc("fd"), of(DataIn, "buf", 2), val("count"), val("offset")).block(512).xfer(TransferSend).at(3),
		home(19, "readv", dsc("fd"), of(IOVecOut, "iov", 2), val("iovcnt")).block(512).xfer(TransferRead),
		home(20, "writev", dsc("fd"), of(IOVecIn, "iov", 2), val("iovcnt")).block(512).xfer(TransferSend),
		home(21, "access", str("pathname"), num("mode")),
		home(22, "pipe", wr("pipefd", 8)),
		home(23, "select", num("nfds"), of(FDSet, "readfds", 0), of(FDSet, "writefds", 0), of(FDSet, "exceptfds", 0),
			rw("timeout", sizeTimeval).when(Always)).block(514).time(4, TimeoutTimeval).
			note("the remaining time is written back even if a signal interrupts the call"),
		guest(24, "sched_yield"),
		both(25, "mremap", ptr("old"), val("oldlen"), val("newlen"), num("flags"), ptr("new")).byHand().
			note("the guest's kernel changes the guest's own memory; for a mapped file the process comes home, where the rest of the file is"),
		guest(26, "msync", ptr("addr"), val("len"), num("flags")).note("a file that a guest can write through a mapping is anchored, and the process comes home for it"),
		both(27, "mincore", ptr("addr"), val("len"), ptr("vec")).byHand().
			note("the guest's kernel describes the guest's own memory; for a mapped file the process comes home, where the page cache is"),
		come(28, "madvise", "advice that reaches beyond the process, or costs the host's kernel time").
			args(ptr("addr"), val("len"), num("advice")).by(2, safeAdvice()...),
		come(29, "shmget", noteMemory),
		come(30, "shmat", noteMemory),
		come(31, "shmctl", noteMemory),
		home(32, "dup", dsc("oldfd")),
		home(33, "dup2", dsc("oldfd"), dsc("newfd")),
		guest(34, "pause").note("signals are delivered in the guest, and end the call there"),
		home(35, "nanosleep", rd("req", sizeTimespec), rw("rem", sizeTimespec).when(OnInterrupt).inPlace()).
			block(516).time(0, TimeoutTimespec).note("the kernel's restart block keeps the address of rem; a sleep of up to 20 ms runs on the host (decision 0023)"),
		home(36, "getitimer", num("which"), wr("curr", sizeItimer)).by(0, itimers()...).note("timers on CPU time count where the process runs"),
		home(37, "alarm", num("seconds")),
		home(38, "setitimer", num("which"), rd("new", sizeItimer), wr("old", sizeItimer)).by(0, itimers()...).
			note("timers on CPU time count where the process runs"),
		guest(39, "getpid").note("the PID is the same on the host"),
		home(40, "sendfile", dsc("out_fd"), dsc("in_fd"), rw("offset", 8).when(Always), val("count")).block(512),
		home(41, "socket", num("domain"), num("type"), num("protocol")),
		home(42, "connect", dsc("sockfd"), of(SockIn, "addr", 2), num("addrlen")).block(512),
		home(43, "accept", dsc("sockfd"), of(SockOut, "addr", 2), of(LenPtr, "addrlen", 0)).block(512).
			note("with SO_RCVTIMEO set, an interrupted call returns EINTR and is not restarted"),
		home(44, "sendto", dsc("sockfd"), of(DataIn, "buf", 2), val("len"), num("flags"), of(SockIn, "addr", 5), num("addrlen")).
			block(512).xfer(TransferSend).flags(3).rule(ComeHome, bits(3, msgZerocopy, msgZerocopy)).
			note("MSG_ZEROCOPY: the kernel reads the buffer after the call"),
		home(45, "recvfrom", dsc("sockfd"), of(DataOut, "buf", 2), val("len"), num("flags"), of(SockOut, "addr", 5), of(LenPtr, "addrlen", 0)).
			block(512).xfer(TransferRecv).flags(3).note("with SO_RCVTIMEO set, an interrupted call returns EINTR and is not restarted"),
		home(46, "sendmsg", dsc("sockfd"), of(MsgIn, "msg", 0), num("flags")).block(512).xfer(TransferSend).flags(2).
			rule(ComeHome, bits(2, msgZerocopy, msgZerocopy)).note("descriptors in control messages belong to home, and are not changed"),
		home(47, "recvmsg", dsc("sockfd"), of(MsgOut, "msg", 0), num("flags")).block(512).xfer(TransferRecv).flags(2).
			note("descriptors in control messages belong to home, and are not changed"),
		home(48, "shutdown", dsc("sockfd"), num("how")),
		home(49, "bind", dsc("sockfd"), of(SockIn, "addr", 2), num("addrlen")),
		home(50, "listen", dsc("sockfd"), num("backlog")),
		home(51, "getsockname", dsc("sockfd"), of(SockOut, "addr", 2), of(LenPtr, "addrlen", 0)),
		home(52, "getpeername", dsc("sockfd"), of(SockOut, "addr", 2), of(LenPtr, "addrlen", 0)),
		home(53, "socketpair", num("domain"), num("type"), num("protocol"), wr("sv", 8)),
		home(54, "setsockopt", dsc("sockfd"), num("level"), num("optname"), of(OptIn, "optval", 4), num("optlen")).
			note("for options of unknown levels, or with pointers, the process comes home"),
		home(55, "getsockopt", dsc("sockfd"), num("level"), num("optname"), of(OptOut, "optval", 4), of(LenPtr, "optlen", 0)).
			note("for options of unknown levels, or with pointers, the process comes home"),
		both(56, "clone", val("flags"), ptr("stack"), ptr("parent_tid"), ptr("child_tid"), ptr("tls")).byHand().note(noteBirth),
		come(57, "fork", noteFork),
		come(58, "vfork", noteFork),
		come(59, "execve", noteExec),
		both(60, "exit", num("status")).byHand().note("the thread ends on both sides, the shadow's first"),
		home(61, "wait4", num("pid"), wr("wstatus", 4).min(1), num("options"), wr("rusage", sizeRusage).min(1)).block(512),
		home(62, "kill", num("pid"), num("sig")).mask().note("also to the process itself: home's kernel chooses the thread, and the signal travels to the guest"),
		home(63, "uname", wr("buf", 390)),
		home(64, "semget", num("key"), num("nsems"), num("semflg")),
		home(65, "semop", num("semid"), rdN("sops", 2, 6).over(4096, e2big), num("nsops")).block(0),
		semctlRow(),
		come(67, "shmdt", noteMemory),
		home(68, "msgget", num("key"), num("msgflg")),
		home(69, "msgsnd", num("msqid"), of(MsgBufIn, "msgp", 2).over(maxXattr, einval), val("msgsz"), num("msgflg")).block(514),
		home(70, "msgrcv", num("msqid"), of(MsgBufOut, "msgp", 2).capped(maxXattr), val("msgsz"), val("msgtyp"), num("msgflg")).block(514).
			rule(ComeHome, bits(4, 0x4000, 0x4000)).note("a larger buffer counts as 64 KiB; with MSG_COPY the process comes home"),
		msgctlRow(),
		fcntlRow(),
		home(73, "flock", dsc("fd"), num("operation")).block(512),
		home(74, "fsync", dsc("fd")),
		home(75, "fdatasync", dsc("fd")),
		home(76, "truncate", str("path"), val("length")).block(512).note("can wait for a lease, and raise SIGXFSZ"),
		home(77, "ftruncate", dsc("fd"), val("length")).mask().note("can raise SIGXFSZ"),
		home(78, "getdents", dsc("fd"), of(DataOut, "dirp", 2), num("count")).xfer(TransferOnce),
		home(79, "getcwd", wrN("buf", 1, 1).capped(maxPath).when(RetBytes), val("size")),
		home(80, "chdir", str("path")),
		home(81, "fchdir", dsc("fd")),
		home(82, "rename", str("oldpath"), str("newpath")),
		home(83, "mkdir", str("pathname"), num("mode")),
		home(84, "rmdir", str("pathname")),
		home(85, "creat", str("pathname"), num("mode")).block(512),
		home(86, "link", str("oldpath"), str("newpath")),
		home(87, "unlink", str("pathname")),
		home(88, "symlink", str("target"), str("linkpath")),
		home(89, "readlink", str("pathname"), wrN("buf", 2, 1).capped(maxPath).when(RetBytes), num("bufsiz")).refuse(einval, is(2, 0)),
		home(90, "chmod", str("pathname"), num("mode")),
		home(91, "fchmod", dsc("fd"), num("mode")),
		home(92, "chown", str("pathname"), num("owner"), num("group")),
		home(93, "fchown", dsc("fd"), num("owner"), num("group")),
		home(94, "lchown", str("pathname"), num("owner"), num("group")),
		home(95, "umask", num("mask")),
		both(96, "gettimeofday", wr("tv", sizeTimeval), wr("tz", 8)).note("answered on the host from home's clock"),
		home(97, "getrlimit", num("resource"), wr("rlim", sizeRlimit)),
		both(98, "getrusage", num("who"), wr("usage", sizeRusage)).rule(Guest, is(0, 0, 1), hostCount(2)).
			note("home's count, to which the host's agent adds what was used away from home. " + noteHostCount),
		home(99, "sysinfo", wr("info", 112)),
		both(100, "times", wr("buf", 32)).rule(Guest, hostCount(1)).
			note("home's count, to which the host's agent adds what was used away from home. " + noteHostCount),
		come(101, "ptrace", "a tracer works at home"),
		home(102, "getuid"),
		home(103, "syslog", num("type"), of(DataOut, "buf", 2), num("len")).block(512).xfer(TransferOnce),
		home(104, "getgid"),
		home(105, "setuid", num("uid")).looks().note(noteIDs),
		home(106, "setgid", num("gid")).looks().note(noteIDs),
		home(107, "geteuid"),
		home(108, "getegid"),
		home(109, "setpgid", num("pid"), num("pgid")),
		home(110, "getppid"),
		home(111, "getpgrp"),
		home(112, "setsid"),
		home(113, "setreuid", num("ruid"), num("euid")).looks().note(noteIDs),
		home(114, "setregid", num("rgid"), num("egid")).looks().note(noteIDs),
		home(115, "getgroups", num("size"), wrN("list", 0, 4).over(65536, einval).elems(4)),
		home(116, "setgroups", num("size"), rdN("list", 0, 4).over(65536, einval)).looks().note(noteIDs),
		home(117, "setresuid", num("ruid"), num("euid"), num("suid")).looks().note(noteIDs),
		home(118, "getresuid", wr("ruid", 4), wr("euid", 4), wr("suid", 4)),
		home(119, "setresgid", num("rgid"), num("egid"), num("sgid")).looks().note(noteIDs),
		home(120, "getresgid", wr("rgid", 4), wr("egid", 4), wr("sgid", 4)),
		home(121, "getpgid", num("pid")),
		home(122, "setfsuid", num("uid")).looks().note(noteIDs),
		home(123, "setfsgid", num("gid")).looks().note(noteIDs),
		home(124, "getsid", num("pid")),
		home(125, "capget", of(CapHeader, "hdrp", 0), of(CapData, "datap", 0)),
		home(126, "capset", of(CapHeader, "hdrp", 0), of(CapDataIn, "datap", 0)).looks().note(noteIDs),
		home(127, "rt_sigpending", wrN("set", 1, 1).over(8, einval), val("sigsetsize")).pending().note("the signals that are pending at home, and those in the guest"),
		home(128, "rt_sigtimedwait", of(Sigset, "set", 3), wr("info", sizeSiginfo), rd("timeout", sizeTimespec), val("sigsetsize")).
			block(0).pending().time(2, TimeoutTimespec).note("takes a signal that is pending in the guest; if there is none, home's kernel waits"),
		both(129, "rt_sigqueueinfo", num("pid"), num("sig"), rd("info", sizeSiginfo)).mask().note("as tgkill, for the whole process"),
		guest(130, "rt_sigsuspend", ptr("mask"), val("sigsetsize")).note("signals are delivered in the guest, and end the call there"),
		guest(131, "sigaltstack", ptr("ss"), ptr("old_ss")).note(noteLocal),
		home(132, "utime", str("filename"), rd("times", 16)),
		home(133, "mknod", str("pathname"), num("mode"), num("dev")),
		come(134, "uselib", noteImage),
		come(135, "personality", "changes the layout of memory").args(num("persona")).
			rule(Home, bits(0, personalityOfMemory, 0)).by(0, sub(Home, 0xffffffff, "query")).
			note("to change the layout of memory the process comes home; other flags have their effect at home"),
		home(136, "ustat", num("dev"), wr("ubuf", 32)),
		home(137, "statfs", str("path"), wr("buf", sizeStatfs)),
		home(138, "fstatfs", dsc("fd"), wr("buf", sizeStatfs)),
		come(139, "sysfs", "the meaning of its arguments depends on the first; programs no longer use it"),
		home(140, "getpriority", num("which"), num("who")),
		home(141, "setpriority", num("which"), num("who"), num("prio")).note("set at home; within 2 s the host follows, but never above the ordinary priority"),
		home(142, "sched_setparam", num("pid"), rd("param", 4)).looks().note("set at home; within 2 s the host follows, but never above the ordinary priority"),
		home(143, "sched_getparam", num("pid"), wr("param", 4)),
		come(144, "sched_setscheduler", "real-time policies concern the whole machine").args(num("pid"), num("policy"), rd("param", 4)).
			rule(Home, ordinaryPolicy(1)).note("SCHED_OTHER, SCHED_BATCH and SCHED_IDLE are set at home; real-time policies concern the whole machine"),
		home(145, "sched_getscheduler", num("pid")),
		home(146, "sched_get_priority_max", num("policy")),
		home(147, "sched_get_priority_min", num("policy")),
		home(148, "sched_rr_get_interval", num("pid"), wr("tp", sizeTimespec)),
		come(149, "mlock", noteMemory),
		come(150, "munlock", noteMemory),
		come(151, "mlockall", noteMemory),
		come(152, "munlockall", noteMemory),
		home(153, "vhangup"),
		come(154, "modify_ldt", noteImage),
		come(155, "pivot_root", notePrivilege),
	}
}

// Flags of mmap. mmapHarmless has the flags that a guest may add to MAP_PRIVATE|MAP_ANONYMOUS.
const (
	mapShared         = 0x01
	mapPrivate        = 0x02
	mapFixed          = 0x10
	mapAnonymous      = 0x20
	map32Bit          = 0x40
	mapGrowsDown      = 0x0100
	mapDenyWrite      = 0x0800
	mapExecutable     = 0x1000
	mapNoReserve      = 0x4000
	mapPopulate       = 0x8000
	mapNonblock       = 0x10000
	mapStack          = 0x20000
	mapFixedNoReplace = 0x100000
	mpolMemsAllowed   = 4

	mmapHarmless = mapFixed | map32Bit | mapGrowsDown | mapDenyWrite | mapExecutable | mapNoReserve | mapStack | mapFixedNoReplace | mapPopulate | mapNonblock
	mmapOfFile   = mmapHarmless &^ mapGrowsDown &^ mapAnonymous
)

// args sets the arguments of a ComeHome row. They are needed if a Rule or Sub gives some of its
// calls another class.
func (r Row) args(args ...Arg) Row {
	r.Args = args
	return r
}

// personalityOfMemory has the personality bits that affect the layout and protection of memory:
// MMAP_PAGE_ZERO, ADDR_COMPAT_LAYOUT, READ_IMPLIES_EXEC, ADDR_LIMIT_32BIT, ADDR_LIMIT_3GB. The
// other bits affect only execve and some other calls that are made at home.
const personalityOfMemory = 0x0100000 | 0x0200000 | 0x0400000 | 0x0800000 | 0x8000000

// ordinaryPolicy matches the scheduling policies that a guest may have: SCHED_OTHER, SCHED_BATCH
// and SCHED_IDLE, with or without SCHED_RESET_ON_FORK.
func ordinaryPolicy(arg uint8) Cond {
	const resetOnFork = 0x40000000
	return is(arg, 0, 3, 5, resetOnFork, 3|resetOnFork, 5|resetOnFork)
}

// Futex operations whose deadline can be on CLOCK_REALTIME. FUTEX_LOCK_PI always uses that clock;
// the others use it with FUTEX_CLOCK_REALTIME. futexRealtimeMask leaves out FUTEX_PRIVATE_FLAG.
const (
	futexRealtime                    = 256
	futexRealtimeMask                = 0x7f | futexRealtime
	futexLockPI, futexWaitBitset     = 6, 9
	futexWaitRequeuePI, futexLockPI2 = 11, 13
)

// callsFrom156 holds the calls 156 to 313.
func callsFrom156() []Row {
	return []Row{
		gone(156, "_sysctl"),
		prctlRow(),
		come(158, "arch_prctl", "changes processor settings of the process").args(num("op"), ptr("addr")).by(0,
			same(Guest, 0x1001, "ARCH_SET_GS", noteLocal), same(Guest, 0x1002, "ARCH_SET_FS", noteLocal),
			same(Guest, 0x1003, "ARCH_GET_FS", noteLocal), same(Guest, 0x1004, "ARCH_GET_GS", noteLocal),
			list([]Arg{wr("addr", 8)}, Sub{Sel: 0x1021, Name: "ARCH_GET_XCOMP_SUPP"}, Sub{Sel: 0x1022, Name: "ARCH_GET_XCOMP_PERM"}),
			list([]Arg{val("addr")}, Sub{Sel: 0x1011, Name: "ARCH_GET_CPUID"}, Sub{Sel: 0x3001, Name: "ARCH_CET_STATUS"})),
		home(159, "adjtimex", rw("buf", sizeTimex)),
		home(160, "setrlimit", num("resource"), rd("rlim", sizeRlimit)).rule(Both, limitsOfGuest(0)).
			note("limits of memory, CPU time and pending signals are set at home, and then on the guest by the host's agent"),
		home(161, "chroot", str("path")),
		home(162, "sync"),
		come(163, "acct", notePrivilege),
		home(164, "settimeofday", rd("tv", sizeTimeval), rd("tz", 8)),
		come(165, "mount", notePrivilege).args(str("source"), str("target"), str("fstype"), val("flags"), ptr("data")).rule(Home, isNull(4)),
		home(166, "umount2", str("target"), num("flags")),
		come(167, "swapon", notePrivilege),
		come(168, "swapoff", notePrivilege),
		come(169, "reboot", notePrivilege),
		home(170, "sethostname", rdN("name", 1, 1).over(64, einval), num("len")),
		home(171, "setdomainname", rdN("name", 1, 1).over(64, einval), num("len")),
		come(172, "iopl", notePrivilege),
		come(173, "ioperm", notePrivilege),
		gone(174, "create_module"),
		come(175, "init_module", notePrivilege),
		come(176, "delete_module", notePrivilege),
		gone(177, "get_kernel_syms"),
		gone(178, "query_module"),
		come(179, "quotactl", notePrivilege),
		gone(180, "nfsservctl"),
		gone(181, "getpmsg"),
		gone(182, "putpmsg"),
		gone(183, "afs_syscall"),
		gone(184, "tuxcall"),
		gone(185, "security"),
		guest(186, "gettid").note("the TID is the same on the host"),
		home(187, "readahead", dsc("fd"), val("offset"), val("count")),
		home(188, "setxattr", str("path"), xattrName(), rdN("value", 3, 1).over(maxXattr, e2big), val("size"), num("flags")),
		home(189, "lsetxattr", str("path"), xattrName(), rdN("value", 3, 1).over(maxXattr, e2big), val("size"), num("flags")),
		home(190, "fsetxattr", dsc("fd"), xattrName(), rdN("value", 3, 1).over(maxXattr, e2big), val("size"), num("flags")),
		home(191, "getxattr", str("path"), xattrName(), xattrValue(3), val("size")),
		home(192, "lgetxattr", str("path"), xattrName(), xattrValue(3), val("size")),
		home(193, "fgetxattr", dsc("fd"), xattrName(), xattrValue(3), val("size")),
		home(194, "listxattr", str("path"), xattrValue(2), val("size")),
		home(195, "llistxattr", str("path"), xattrValue(2), val("size")),
		home(196, "flistxattr", dsc("fd"), xattrValue(2), val("size")),
		home(197, "removexattr", str("path"), xattrName()),
		home(198, "lremovexattr", str("path"), xattrName()),
		home(199, "fremovexattr", dsc("fd"), xattrName()),
		both(200, "tkill", num("tid"), num("sig")).mask().
			note("to a thread of the same process: sent on the host, then that thread's forwarded call is cancelled; stop signals, and signals to other processes: sent at home"),
		both(201, "time", wr("tloc", 8)).note("answered on the host from home's clock"),
		guest(202, "futex", ptr("uaddr"), num("op"), num("val"), ptr("timeout"), ptr("uaddr2"), num("val3")).byHand().
			rule(Guest, isNull(3)).
			rule(Both, Cond{1, futexRealtimeMask, []uint64{futexWaitBitset | futexRealtime, futexWaitRequeuePI | futexRealtime,
				futexLockPI2 | futexRealtime, futexLockPI, futexLockPI | futexRealtime}}).
			note("the shadow makes waits and wakes on anchored memory. Both: a wait until a time of CLOCK_REALTIME; if the host's clock differs from home's, the process comes home"),
		home(203, "sched_setaffinity", num("pid"), num("len"), rdN("mask", 1, 1).over(8192, einval)).
			note("set at home, and then on the guest's thread; if the host offers none of these processors, the process comes home"),
		home(204, "sched_getaffinity", num("pid"), num("len"), wrN("mask", 1, 1).capped(8192).when(RetBytes)).
			note("home's processors"),
		gone(205, "set_thread_area"),
		come(206, "io_setup", noteAIO),
		come(207, "io_destroy", noteAIO),
		come(208, "io_getevents", noteAIO),
		come(209, "io_submit", noteAIO),
		come(210, "io_cancel", noteAIO),
		gone(211, "get_thread_area"),
		gone(212, "lookup_dcookie"),
		home(213, "epoll_create", num("size")),
		gone(214, "epoll_ctl_old"),
		gone(215, "epoll_wait_old"),
		come(216, "remap_file_pages", noteMemory),
		home(217, "getdents64", dsc("fd"), of(DataOut, "dirp", 2), num("count")).xfer(TransferOnce),
		guest(218, "set_tid_address", ptr("tidptr")).note(noteLocal),
		home(219, "restart_syscall").block(516).
			note("continues the shadow's last call that ended with -516, whose memory is still at the program's own addresses; " +
				"after a futex it runs in the guest"),
		home(220, "semtimedop", num("semid"), rdN("sops", 2, 6).over(4096, e2big), num("nsops"), rd("timeout", sizeTimespec)).
			block(0).time(3, TimeoutTimespec),
		home(221, "fadvise64", dsc("fd"), val("offset"), val("len"), num("advice")),
		come(222, "timer_create", "timers on CPU time count where the process runs").
			args(num("clockid"), rd("sevp", sizeSigevent), wr("timerid", 4)).by(0, wallClocks(Home)...),
		home(223, "timer_settime", num("timerid"), num("flags"), rd("new", sizeItimer), wr("old", sizeItimer)),
		home(224, "timer_gettime", num("timerid"), wr("curr", sizeItimer)),
		home(225, "timer_getoverrun", num("timerid")),
		home(226, "timer_delete", num("timerid")),
		home(227, "clock_settime", num("clockid"), rd("tp", sizeTimespec)),
		home(228, "clock_gettime", num("clockid"), wr("tp", sizeTimespec)).rule(Guest, is(0, 2, 3), hostCount(2)).
			rule(Both, cpuClock()...).by(0, localClocks(),
			same(Both, 0, "CLOCK_REALTIME", "home's clock"), same(Both, 5, "CLOCK_REALTIME_COARSE", "home's clock"),
			same(Both, 8, "CLOCK_REALTIME_ALARM", "home's clock"), same(Both, 11, "CLOCK_TAI", "home's clock"),
			same(Both, 2, "CLOCK_PROCESS_CPUTIME_ID", "home's count plus what was used away from home"),
			same(Both, 3, "CLOCK_THREAD_CPUTIME_ID", "home's count plus what was used away from home"),
			same(Home, 9, "CLOCK_BOOTTIME_ALARM", ""), same(Home, 4, "CLOCK_MONOTONIC_RAW", "")).
			note("for a CPU-time clock of a PID or TID, what was used away from home is added if it belongs to this process. " + noteHostCount),
		home(229, "clock_getres", num("clockid"), wr("res", sizeTimespec)).
			by(0, localClocks(), same(Guest, 4, "CLOCK_MONOTONIC_RAW", "the same on every node")),
		come(230, "clock_nanosleep", "CPU time passes where the process runs").
			args(num("clockid"), num("flags"), rd("req", sizeTimespec), rw("rem", sizeTimespec).when(OnInterrupt).inPlace()).
			by(0, wallClocks(Home)...).block(516).time(2, TimeoutTimespec).
			note("with TIMER_ABSTIME the code is 514 and rem is not used"),
		both(231, "exit_group", num("status")).byHand().note("home ends the process first, then the threads of the guest end"),
		home(232, "epoll_wait", dsc("epfd"), wrN("events", 2, sizeEpollEvt).capped(65536).elems(sizeEpollEvt), num("maxevents"), num("timeout")).
			block(0).time(3, TimeoutMillis),
		home(233, "epoll_ctl", dsc("epfd"), num("op"), dsc("fd"), rd("event", sizeEpollEvt).opt()),
		both(234, "tgkill", num("tgid"), num("tid"), num("sig")).mask().
			note("to a thread of the same process: sent on the host, then that thread's forwarded call is cancelled; stop signals, and signals to other processes: sent at home"),
		home(235, "utimes", str("filename"), rd("times", 32)),
		gone(236, "vserver"),
		come(237, "mbind", "Both: local allocation for anonymous memory. The guest's kernel makes the call, and the area keeps its policy at home. ComeHome: all else").
			args(ptr("addr"), val("len"), val("mode"), ptr("nodemask"), val("maxnode"), num("flags")).byHand().
			rule(Both, Cond{2, ^uint64(0), []uint64{abi.MpolPreferred, abi.MpolLocal}}, isNull(3), bits(5, math.MaxUint32, 0)),
		home(238, "set_mempolicy", num("mode"), rdN("nodemask", 2, 8).nodes(), val("maxnode")).
			note("the policy of the shadow's thread: it places memory once the process is at home"),
		come(239, "get_mempolicy", "Home: the thread's policy, or its allowed nodes. ComeHome: the policy of an address").
			args(wr("mode", 4), wrN("nodemask", 2, 8).nodes(), val("maxnode"), ptr("addr"), val("flags")).
			rule(Home, isNull(3), bits(4, ^uint64(mpolMemsAllowed), 0)),
		home(240, "mq_open", name("name", 256, enametoolong), num("oflag"), num("mode"), rd("attr", 64)),
		home(241, "mq_unlink", name("name", 256, enametoolong)),
		home(242, "mq_timedsend", dsc("mqdes"), rdN("msg", 2, 1).over(1<<19, emsgsize), val("len"), num("prio"), rd("timeout", sizeTimespec)).
			block(512).time(4, TimeoutAbs),
		home(243, "mq_timedreceive", dsc("mqdes"), wrN("msg", 2, 1).capped(1<<19).when(RetBytes), val("len"), wr("prio", 4), rd("timeout", sizeTimespec)).
			block(512).time(4, TimeoutAbs),
		home(244, "mq_notify", dsc("mqdes"), of(MqEvent, "sevp", 0)).note("with SIGEV_THREAD the cookie travels, too"),
		home(245, "mq_getsetattr", dsc("mqdes"), rd("new", 64), wr("old", 64)),
		come(246, "kexec_load", notePrivilege),
		home(247, "waitid", num("which"), num("id"), rw("infop", sizeSiginfo).when(Always), num("options"), rw("rusage", sizeRusage)).block(512).
			note("the kernel clears infop even if the call fails"),
		home(248, "add_key", name("type", 32, einval), str("description"), rdN("payload", 3, 1).over(1<<20-8192, einval), val("plen"), num("ring")).
			note("uses home's keyrings"),
		home(249, "request_key", name("type", 32, einval), str("description"), str("callout"), num("ring")).block(512).
			note("uses home's keyrings"),
		keyctlRow(),
		home(251, "ioprio_set", num("which"), num("who"), num("ioprio")),
		home(252, "ioprio_get", num("which"), num("who")),
		home(253, "inotify_init"),
		home(254, "inotify_add_watch", dsc("fd"), str("pathname"), num("mask")),
		home(255, "inotify_rm_watch", dsc("fd"), num("wd")),
		come(256, "migrate_pages", noteMemory),
		home(257, "openat", dsc("dirfd"), str("pathname"), num("flags"), num("mode")).block(512).follows(),
		home(258, "mkdirat", dsc("dirfd"), str("pathname"), num("mode")),
		home(259, "mknodat", dsc("dirfd"), str("pathname"), num("mode"), num("dev")),
		home(260, "fchownat", dsc("dirfd"), str("pathname"), num("owner"), num("group"), num("flags")),
		home(261, "futimesat", dsc("dirfd"), str("pathname"), rd("times", 32)),
		home(262, "newfstatat", dsc("dirfd"), str("pathname"), wr("statbuf", sizeStat), num("flags")),
		home(263, "unlinkat", dsc("dirfd"), str("pathname"), num("flags")),
		home(264, "renameat", dsc("olddirfd"), str("oldpath"), dsc("newdirfd"), str("newpath")),
		home(265, "linkat", dsc("olddirfd"), str("oldpath"), dsc("newdirfd"), str("newpath"), num("flags")),
		home(266, "symlinkat", str("target"), dsc("newdirfd"), str("linkpath")),
		home(267, "readlinkat", dsc("dirfd"), str("pathname"), wrN("buf", 3, 1).capped(maxPath).when(RetBytes), num("bufsiz")).
			refuse(einval, is(3, 0)),
		home(268, "fchmodat", dsc("dirfd"), str("pathname"), num("mode")),
		home(269, "faccessat", dsc("dirfd"), str("pathname"), num("mode")),
		home(270, "pselect6", num("nfds"), of(FDSet, "readfds", 0), of(FDSet, "writefds", 0), of(FDSet, "exceptfds", 0),
			rw("timeout", sizeTimespec).when(Always), of(SigmaskArg, "sigmask", 0)).block(514).time(4, TimeoutTimespec).
			note("the remaining time is written back even if a signal interrupts the call"),
		home(271, "ppoll", rwN("fds", 1, sizePollFD).over(maxPollFDs, einval).when(OnInterrupt), num("nfds"), rw("tmo", sizeTimespec).when(Always),
			of(Sigset, "sigmask", 4), val("sigsetsize")).block(514).time(2, TimeoutTimespec).
			note("the remaining time is written back even if a signal interrupts the call"),
		come(272, "unshare", "creates namespaces, or gives a thread a descriptor table of its own").args(num("flags")).
			by(0, same(Home, 0, "nothing", ""), same(Home, 0x200, "CLONE_FS", "done in the shadow's thread"), same(Home, 0x40000, "CLONE_SYSVSEM", "done in the shadow's thread"),
				same(Home, 0x40200, "CLONE_FS|CLONE_SYSVSEM", "done in the shadow's thread")),
		guest(273, "set_robust_list", ptr("head"), val("len")).note(noteLocal),
		come(274, "get_robust_list", "the list of another thread: home's kernel checks whether the caller may see it").
			args(num("pid"), ptr("head"), ptr("len")).by(0, same(Guest, 0, "self", noteLocal)),
		home(275, "splice", dsc("fd_in"), rw("off_in", 8), dsc("fd_out"), rw("off_out", 8), val("len"), num("flags")).block(512),
		home(276, "tee", dsc("fd_in"), dsc("fd_out"), val("len"), num("flags")).block(512),
		home(277, "sync_file_range", dsc("fd"), val("offset"), val("nbytes"), num("flags")),
		come(278, "vmsplice", "the pipe would keep pages of the shadow's slot"),
		come(279, "move_pages", noteMemory),
		home(280, "utimensat", dsc("dirfd"), str("pathname"), rd("times", 32), num("flags")),
		home(281, "epoll_pwait", dsc("epfd"), wrN("events", 2, sizeEpollEvt).capped(65536).elems(sizeEpollEvt), num("maxevents"), num("timeout"),
			of(Sigset, "sigmask", 5), val("sigsetsize")).block(0).time(3, TimeoutMillis),
		home(282, "signalfd", dsc("fd"), of(Sigset, "mask", 2), val("sizemask")).pending().note(noteSignals),
		home(283, "timerfd_create", num("clockid"), num("flags")),
		home(284, "eventfd", num("initval")),
		home(285, "fallocate", dsc("fd"), num("mode"), val("offset"), val("len")).mask().note("can raise SIGXFSZ"),
		home(286, "timerfd_settime", dsc("fd"), num("flags"), rd("new", sizeItimer), wr("old", sizeItimer)),
		home(287, "timerfd_gettime", dsc("fd"), wr("curr", sizeItimer)),
		home(288, "accept4", dsc("sockfd"), of(SockOut, "addr", 2), of(LenPtr, "addrlen", 0), num("flags")).block(512).
			note("with SO_RCVTIMEO set, an interrupted call returns EINTR and is not restarted"),
		home(289, "signalfd4", dsc("fd"), of(Sigset, "mask", 2), val("sizemask"), num("flags")).pending().note(noteSignals),
		home(290, "eventfd2", num("initval"), num("flags")),
		home(291, "epoll_create1", num("flags")),
		home(292, "dup3", dsc("oldfd"), dsc("newfd"), num("flags")),
		home(293, "pipe2", wr("pipefd", 8), num("flags")),
		home(294, "inotify_init1", num("flags")),
		home(295, "preadv", dsc("fd"), of(IOVecOut, "iov", 2), val("iovcnt"), val("pos_l"), val("pos_h")).block(512).xfer(TransferRead).at(3),
		home(296, "pwritev", dsc("fd"), of(IOVecIn, "iov", 2), val("iovcnt"), val("pos_l"), val("pos_h")).block(512).xfer(TransferSend).at(3),
		both(297, "rt_tgsigqueueinfo", num("tgid"), num("tid"), num("sig"), rd("info", sizeSiginfo)).mask().note("as tgkill"),
		come(298, "perf_event_open", "counts where the process runs"),
		home(299, "recvmmsg", dsc("sockfd"), of(MMsgOut, "msgvec", 2), num("vlen"), num("flags"), rw("timeout", sizeTimespec)).block(512).flags(3).
			note("messages that do not fit into a slot are left for the next call; with SO_RCVTIMEO set, an interrupted call returns EINTR"),
		home(300, "fanotify_init", num("flags"), num("event_f_flags")),
		home(301, "fanotify_mark", dsc("fd"), num("flags"), val("mask"), dsc("dirfd"), str("pathname")),
		home(302, "prlimit64", num("pid"), num("resource"), rd("new", sizeRlimit), wr("old", sizeRlimit)).
			rule(Home, isNull(2)).rule(Both, limitsOfGuest(1)).
			note("limits of memory, CPU time and pending signals are set at home, and then on the guest by the host's agent"),
		home(303, "name_to_handle_at", dsc("dirfd"), str("pathname"), of(HandleOut, "handle", 0), wr("mount_id", 4), num("flags")).
			rule(ComeHome, bits(4, 1, 1)).note("with AT_HANDLE_MNT_ID_UNIQUE the process comes home: mount_id has another size then"),
		home(304, "open_by_handle_at", dsc("mount_fd"), of(HandleIn, "handle", 0), num("flags")).block(512),
		home(305, "clock_adjtime", num("clockid"), rw("buf", sizeTimex)),
		home(306, "syncfs", dsc("fd")),
		home(307, "sendmmsg", dsc("sockfd"), of(MMsgIn, "msgvec", 2), num("vlen"), num("flags")).block(512).flags(3).
			rule(ComeHome, bits(3, msgZerocopy, msgZerocopy)).note("messages that do not fit into a slot are left for the next call"),
		come(308, "setns", "namespaces"),
		guest(309, "getcpu", ptr("cpu"), ptr("node"), ptr("unused")).note("shows the processor of the host, which is in the thread's affinity mask if that was narrowed"),
		come(310, "process_vm_readv", noteRelative).byHand(),
		come(311, "process_vm_writev", noteRelative).byHand(),
		home(312, "kcmp", num("pid1"), num("pid2"), num("type"), val("idx1"), val("idx2")).
			by(2, list([]Arg{val("idx1"), rd("idx2", 12)}, Sub{Sel: 7, Name: "KCMP_EPOLL_TFD"})).note("compares objects of home's kernel"),
		come(313, "finit_module", notePrivilege),
	}
}

// callsFrom314 holds the calls from 314 on.
func callsFrom314() []Row {
	return []Row{
		home(314, "sched_setattr", num("pid"), of(SizedIn, "attr", 0), num("flags")).looks().
			note("set at home; with a real-time policy the process must come home"),
		home(315, "sched_getattr", num("pid"), rwN("attr", 2, 1).over(4096, einval), num("size"), num("flags")),
		home(316, "renameat2", dsc("olddirfd"), str("oldpath"), dsc("newdirfd"), str("newpath"), num("flags")),
		come(317, "seccomp", "a filter of the program would also apply to the calls of the shadow").args(num("op"), num("flags"), val("args")).by(0,
			list([]Arg{num("flags"), rd("action", 4)}, Sub{Sel: 2, Name: "SECCOMP_GET_ACTION_AVAIL"}),
			list([]Arg{num("flags"), wr("sizes", 6)}, Sub{Sel: 3, Name: "SECCOMP_GET_NOTIF_SIZES"})),
		guest(318, "getrandom", ptr("buf"), val("buflen"), num("flags")),
		home(319, "memfd_create", name("name", 250, einval), num("flags")).note("the descriptor is at home; to map it the process comes home"),
		come(320, "kexec_file_load", notePrivilege),
		come(321, "bpf", notePrivilege),
		come(322, "execveat", noteExec),
		come(323, "userfaultfd", noteMemory),
		come(324, "membarrier", "a barrier on all processors of the machine").args(num("cmd"), num("flags"), num("cpu_id")).by(0,
			same(Guest, 0, "QUERY", ""), same(Guest, 8, "PRIVATE_EXPEDITED", noteLocal), same(Guest, 16, "REGISTER_PRIVATE_EXPEDITED", noteLocal),
			same(Guest, 32, "PRIVATE_EXPEDITED_SYNC_CORE", noteLocal), same(Guest, 64, "REGISTER_PRIVATE_EXPEDITED_SYNC_CORE", noteLocal),
			same(Guest, 128, "PRIVATE_EXPEDITED_RSEQ", noteLocal), same(Guest, 256, "REGISTER_PRIVATE_EXPEDITED_RSEQ", noteLocal),
			same(Guest, 512, "GET_REGISTRATIONS", noteLocal)),
		come(325, "mlock2", noteMemory),
		home(326, "copy_file_range", dsc("fd_in"), rw("off_in", 8), dsc("fd_out"), rw("off_out", 8), val("len"), num("flags")).block(512),
		home(327, "preadv2", dsc("fd"), of(IOVecOut, "iov", 2), val("iovcnt"), val("pos_l"), val("pos_h"), num("flags")).block(512).xfer(TransferRead).at(3),
		home(328, "pwritev2", dsc("fd"), of(IOVecIn, "iov", 2), val("iovcnt"), val("pos_l"), val("pos_h"), num("flags")).block(512).xfer(TransferSend).at(3),
		come(329, "pkey_mprotect", noteMemory),
		come(330, "pkey_alloc", noteMemory),
		come(331, "pkey_free", noteMemory),
		home(332, "statx", dsc("dirfd"), str("pathname"), num("flags"), num("mask"), wr("statxbuf", sizeStatx)),
		come(333, "io_pgetevents", noteAIO),
		guest(334, "rseq", ptr("rseq"), num("len"), num("flags"), num("sig")).note(noteLocal),
		come(335, "uretprobe", "called by code that the kernel puts into the process"),
		come(336, "uprobe", "called by code that the kernel puts into the process"),
		home(424, "pidfd_send_signal", dsc("pidfd"), num("sig"), rd("info", sizeSiginfo), num("flags")).mask(),
		come(425, "io_uring_setup", "the process shares memory with the kernel, and must stay at home"),
		come(426, "io_uring_enter", "uses memory that is shared with the kernel"),
		come(427, "io_uring_register", "uses memory that is shared with the kernel"),
		home(428, "open_tree", dsc("dirfd"), str("path"), num("flags")),
		home(429, "move_mount", dsc("from_dirfd"), str("from_path"), dsc("to_dirfd"), str("to_path"), num("flags")),
		come(430, "fsopen", notePrivilege),
		come(431, "fsconfig", notePrivilege),
		home(432, "fsmount", dsc("fs_fd"), num("flags"), num("attr_flags")),
		home(433, "fspick", dsc("dirfd"), str("path"), num("flags")),
		home(434, "pidfd_open", num("pid"), num("flags")),
		both(435, "clone3", ptr("cl_args"), val("size")).byHand().note(noteBirth),
		home(436, "close_range", num("first"), num("last"), num("flags")),
		home(437, "openat2", dsc("dirfd"), str("pathname"), rdN("how", 3, 1).over(4096, e2big), val("size")).block(512).follows(),
		home(438, "pidfd_getfd", dsc("pidfd"), num("targetfd"), num("flags")).note("all descriptors are at home, also those of other guests"),
		home(439, "faccessat2", dsc("dirfd"), str("pathname"), num("mode"), num("flags")),
		come(440, "process_madvise", noteMemory),
		home(441, "epoll_pwait2", dsc("epfd"), wrN("events", 2, sizeEpollEvt).capped(65536).elems(sizeEpollEvt), num("maxevents"),
			rd("timeout", sizeTimespec), of(Sigset, "sigmask", 5), val("sigsetsize")).block(0).time(3, TimeoutTimespec),
		home(442, "mount_setattr", dsc("dirfd"), str("path"), num("flags"), rdN("attr", 4, 1).over(4096, e2big), val("size")),
		come(443, "quotactl_fd", notePrivilege),
		home(444, "landlock_create_ruleset", rdN("attr", 1, 1).over(4096, e2big), val("size"), num("flags")),
		home(445, "landlock_add_rule", dsc("ruleset_fd"), num("rule_type"), val("attr"), num("flags")).by(1,
			list([]Arg{rd("attr", 12), num("flags")}, Sub{Sel: 1, Name: "LANDLOCK_RULE_PATH_BENEATH"}),
			list([]Arg{rd("attr", 16), num("flags")}, Sub{Sel: 2, Name: "LANDLOCK_RULE_NET_PORT"})),
		home(446, "landlock_restrict_self", dsc("ruleset_fd"), num("flags")).note("restricts the thread of the shadow, which makes the calls"),
		come(447, "memfd_secret", noteMemory),
		home(448, "process_mrelease", dsc("pidfd"), num("flags")),
		guest(449, "futex_waitv", ptr("waiters"), num("nr"), num("flags"), ptr("timeout"), num("clockid")).
			rule(Guest, isNull(3)).rule(ComeHome, is(4, 0)).
			note("for anchored memory the process comes home. ComeHome: a wait until a time of CLOCK_REALTIME, which is home's clock"),
		come(450, "set_mempolicy_home_node", noteMemory),
		home(451, "cachestat", dsc("fd"), rd("range", 16), wr("stat", 40), num("flags")),
		home(452, "fchmodat2", dsc("dirfd"), str("pathname"), num("mode"), num("flags")),
		come(453, "map_shadow_stack", noteMemory),
		guest(454, "futex_wake", ptr("uaddr"), val("mask"), num("nr"), num("flags")).note("for anchored memory the process comes home"),
		guest(455, "futex_wait", ptr("uaddr"), val("val"), val("mask"), num("flags"), ptr("timeout"), num("clockid")).
			rule(Guest, isNull(4)).rule(ComeHome, is(5, 0)).
			note("for anchored memory the process comes home. ComeHome: a wait until a time of CLOCK_REALTIME, which is home's clock"),
		guest(456, "futex_requeue", ptr("waiters"), num("flags"), num("nr_wake"), num("nr_requeue")).note("for anchored memory the process comes home"),
		home(457, "statmount", of(SizedIn, "req", 0), wrN("buf", 2, 1).capped(maxXattr), val("bufsize"), num("flags")),
		home(458, "listmount", of(SizedIn, "req", 0), wrN("mnt_ids", 2, 8).capped(8192).elems(8), val("nr_mnt_ids"), num("flags")),
		come(459, "lsm_get_self_attr", notePrivilege),
		come(460, "lsm_set_self_attr", notePrivilege),
		come(461, "lsm_list_modules", notePrivilege),
		come(462, "mseal", noteMemory),
		home(463, "setxattrat", dsc("dirfd"), str("path"), num("flags"), xattrName(), of(XattrIn, "args", 5), val("size")),
		home(464, "getxattrat", dsc("dirfd"), str("path"), num("flags"), xattrName(), of(XattrOut, "args", 5), val("size")),
		home(465, "listxattrat", dsc("dirfd"), str("path"), num("flags"), xattrValue(4), val("size")),
		home(466, "removexattrat", dsc("dirfd"), str("path"), num("flags"), xattrName()),
		come(467, "open_tree_attr", notePrivilege),
		home(468, "file_getattr", dsc("dirfd"), str("path"), wrN("attr", 3, 1).over(4096, e2big), val("size"), num("flags")),
		home(469, "file_setattr", dsc("dirfd"), str("path"), rdN("attr", 3, 1).over(4096, e2big), val("size"), num("flags")),
		come(470, "listns", notePrivilege),
		come(471, "rseq_slice_yield", "newer than the kernels of some hosts"),
	}
}

func xattrName() Arg { return name("name", 256, erange) }

func xattrValue(length uint8) Arg { return wrN("value", length, 1).capped(maxXattr).when(RetBytes) }

// cpuClock matches the CPU-time clocks of a process or a thread, whose clock IDs are negative. The
// lower two bits select the kind of CPU time; 3 means a clock device instead.
func cpuClock() []Cond {
	return []Cond{{Arg: 0, Mask: 0x80000003, Vals: []uint64{0x80000000, 0x80000001, 0x80000002}}}
}

// hostCount matches calls that ask only for the CPU time that the host's kernel has counted. They
// pass abi.HostCount in argument arg, which the kernel ignores.
func hostCount(arg uint8) Cond { return bits(arg, ^uint64(0), abi.HostCount) }

const noteHostCount = "Guest if an unused argument is abi.HostCount: so the code that mosix puts into a process reads the host's count, and adds the rest itself"

// limitsOfGuest matches the resource limits that the host's kernel enforces: CPU time, data, stack,
// locked memory, address space, pending signals and real-time CPU time.
func limitsOfGuest(arg uint8) Cond { return is(arg, 0, 2, 3, 8, 9, 11, 15) }
