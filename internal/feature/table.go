package feature

// The features, in the order in which mosixctl check shows them. A new one gets the next free Bit.
var (
	Root = &Probe{Name: "root", Bit: 0, fn: root,
		Why: "the agent traces processes, and creates and enters namespaces"}

	PtraceSeize = &Probe{Name: "ptrace-seize", Since: "3.4", Bit: 1, fn: ptraceSeize,
		Why: "a process is stopped without a signal that its parent could see"}
	PtraceRseq = &Probe{Name: "ptrace-rseq", Since: "5.13", Bit: 2, fn: ptraceRseq, Config: "CONFIG_RSEQ",
		Why: "restartable sequences are found, unregistered in the shadow and registered in the guest"}
	SuspendSeccomp = &Probe{Name: "ptrace-suspend-seccomp", Since: "4.3", Bit: 3, fn: suspendSeccomp, Config: "CONFIG_CHECKPOINT_RESTORE",
		Why: "injected calls of the agent pass the filter of a guest"}
	XState = &Probe{Name: "ptrace-xstate", Since: "2.6", Bit: 4, fn: xstate,
		Why: "all vector registers move with a process"}
	ProcessVM = &Probe{Name: "process-vm", Since: "3.2", Bit: 5, fn: processVM, Config: "CONFIG_CROSS_MEMORY_ATTACH",
		Why: "pages and arguments of calls are copied between processes"}
	Pidfd = &Probe{Name: "pidfd", Since: "5.6", Bit: 6, fn: pidfd,
		Why: "the agent does not confuse processes when a PID is reused, and it can copy their descriptors"}
	Kcmp = &Probe{Name: "kcmp", Since: "3.5", Bit: 7, fn: kcmp, Config: "CONFIG_KCMP",
		Why: "the agent finds out whether two processes share memory or descriptors"}

	SeccompNotify = &Probe{Name: "seccomp-notify", Since: "5.0", Bit: 8, fn: seccompNotify, Config: "CONFIG_SECCOMP_FILTER",
		Why: "system calls of a guest are forwarded to its home"}
	SeccompWaitKillable = &Probe{Name: "seccomp-wait-killable", Since: "5.19", Bit: 9, fn: seccompWaitKillable,
		Why: "a signal does not interrupt a call that was forwarded already", Without: "the node takes no guests; its own processes can leave"}
	SeccompTSyncESRCH = &Probe{Name: "seccomp-tsync-esrch", Since: "5.7", Bit: 10, fn: seccompTSyncESRCH,
		Why: "one filter with one listener covers all threads of a guest"}
	SeccompSyncWakeUp = &Probe{Name: "seccomp-sync-wake-up", Since: "6.6", Bit: 11, fn: seccompSyncWakeUp,
		Why: "a forwarded call wakes the agent on the same processor", Without: "forwarded calls take longer on an idle machine"}

	UffdWPAsync = &Probe{Name: "userfaultfd-wp-async", Since: "6.7", Bit: 12, fn: uffdWPAsync, Config: "CONFIG_PTE_MARKER_UFFD_WP",
		Why: "the kernel records which pages are written while a process is copied", Without: "written pages are found by checksums, which takes longer"}
	PagemapScan = &Probe{Name: "pagemap-scan", Since: "6.7", Bit: 13, fn: pagemapScan, Config: "CONFIG_PROC_PAGE_MONITOR",
		Why: "written pages are found, and protected again, in one step", Without: "written pages are found by checksums, which takes longer"}

	SetTID = &Probe{Name: "clone3-set-tid", Since: "5.5", Bit: 14, fn: setTID,
		Why: "a guest and its threads have the same PID and TIDs as at home"}
	PIDNamespace = &Probe{Name: "namespace-pid", Since: "3.8", Bit: 15, fn: namespace(newPID), Config: "CONFIG_PID_NS",
		Why: "the PID and TIDs of a guest are free on its host"}
	MountNamespace = &Probe{Name: "namespace-mount", Since: "3.8", Bit: 16, fn: namespace(newMount),
		Why: "a guest sees no file of its host"}
	NetNamespace = &Probe{Name: "namespace-net", Since: "3.8", Bit: 17, fn: namespace(newNet), Config: "CONFIG_NET_NS",
		Why: "a guest reaches no network of its host"}
	IPCNamespace = &Probe{Name: "namespace-ipc", Since: "3.8", Bit: 18, fn: namespace(newIPC), Config: "CONFIG_IPC_NS",
		Why: "a guest reaches no shared memory of its host"}
	UTSNamespace = &Probe{Name: "namespace-uts", Since: "3.8", Bit: 19, fn: namespace(newUTS), Config: "CONFIG_UTS_NS",
		Why: "a guest has the host name of its home"}
	UserNamespace = &Probe{Name: "namespace-user", Since: "3.8", Bit: 20, fn: namespace(newUser), Config: "CONFIG_USER_NS",
		Why: "a guest has no rights over anything of its host", Without: "the node takes no guests; its own processes can leave"}
	TimeNamespace = &Probe{Name: "namespace-time", Since: "5.6", Bit: 21, fn: namespace(newTime), Config: "CONFIG_TIME_NS",
		Why: "a guest has clocks of its own"}
	TimeOffsets = &Probe{Name: "time-offsets", Since: "5.6", Bit: 22, fn: timeOffsets, Config: "CONFIG_TIME_NS",
		Why: "a guest's monotonic clock shows the same time as at home"}

	MemfdSeal = &Probe{Name: "memfd-seal", Since: "3.17", Bit: 23, fn: memfdSeal, Config: "CONFIG_MEMFD_CREATE",
		Why: "a process cannot truncate the memory that it shares with the agent"}
	MMMap = &Probe{Name: "prctl-mm-map", Since: "3.18", Bit: 24, fn: mmMap, Config: "CONFIG_CHECKPOINT_RESTORE",
		Why: "heap, stack, arguments and environment have the same addresses as at home"}
	MapFiles = &Probe{Name: "map-files", Since: "3.3", Bit: 25, fn: mapFiles, Config: "CONFIG_CHECKPOINT_RESTORE",
		Why: "a restarted agent opens the memory that shadows shared with the last one"}
	RemapVDSO = &Probe{Name: "vdso-remap", Since: "4.8", Bit: 26, fn: remapVDSO, Config: "CONFIG_CHECKPOINT_RESTORE",
		Why: "the vDSO has the same address as at home"}
	FSGSBase = &Probe{Name: "fsgsbase", Since: "5.9", Bit: 27, fn: fsgsBase, CPU: "fsgsbase",
		Why: "programs that use WRFSBASE or WRGSBASE can move to and from this node", Without: "such programs do not move to or from this node"}

	CPUQuota = &Probe{Name: "cgroup-cpu", Since: "3.2", Bit: 28, fn: cpuQuota, Config: "CONFIG_CFS_BANDWIDTH",
		Why: "the CPU time of guests and of nodes in a lab can be limited", Without: "nodes in a lab cannot have a fraction of a processor, and the CPU time of guests is not limited"}
	Schedstat = &Probe{Name: "schedstat", Since: "2.6", Bit: 29, fn: schedstat, Config: "CONFIG_SCHED_INFO",
		Why: "load is measured as time on a processor or waiting for one", Without: "load is sampled by counting runnable tasks"}

	GuardPages = &Probe{Name: "guard-pages", Since: "6.13", Bit: 30, fn: guardPages,
		Why: "guests have the guard pages of their threads", Without: "an area with PROT_NONE replaces each of them"}
	GuardScan = &Probe{Name: "guard-scan", Since: "6.16", Bit: 31, fn: guardScan,
		Why: "guard pages of a process are found at once", Without: "the agent looks for them among pages that seem to be swapped"}
	RseqSizes = &Probe{Name: "rseq-sizes", Since: "6.3", Bit: 32, fn: rseqSizes, Config: "CONFIG_RSEQ",
		Why: "guests have an rseq area of the same size as at home", Without: "a guest has the first 32 bytes of it, and node_id and mm_cid stay as they were"}
	PagemapHoles = &Probe{Name: "pagemap-holes", Bit: 33, fn: pagemapHoles,
		Why: "the kernel reports memory that a process frees while it is copied", Without: "the agent finds it by itself, and nothing is lost"}
	SeccompAnswers = &Probe{Name: "seccomp-answers", Bit: 34, fn: seccompAnswers,
		Why: "a signal does not make a guest repeat a call that was answered", Without: "the agent prevents it, and each forwarded call takes some microseconds longer"}
)

// All lists every feature.
func All() []*Probe {
	return []*Probe{
		Root,
		PtraceSeize, PtraceRseq, SuspendSeccomp, XState, ProcessVM, Pidfd, Kcmp,
		SeccompNotify, SeccompWaitKillable, SeccompTSyncESRCH, SeccompSyncWakeUp,
		UffdWPAsync, PagemapScan,
		SetTID, PIDNamespace, MountNamespace, NetNamespace, IPCNamespace, UTSNamespace, UserNamespace, TimeNamespace, TimeOffsets,
		MemfdSeal, MMMap, MapFiles, RemapVDSO, FSGSBase,
		CPUQuota, Schedstat,
		GuardPages, GuardScan, RseqSizes, PagemapHoles, SeccompAnswers,
	}
}
