package eligible

// Values of image.Refusal.What that Judge returns. They must not change, because programs compare
// them.
const (
	Agent          = "agent"            // it is this node's agent
	Ended          = "ended"            // a zombie, or ending
	Init           = "init"             // PID 1 of a namespace
	KernelThread   = "kernel-thread"    //
	LeaderEnded    = "leader-ended"     // its first thread has ended, others run on
	NotTraceable   = "not-traceable"    // the user may not trace it
	Privileged     = "privileged"       // uid 0 or a capability
	SetID          = "set-id"           // it was started from a set-id program
	Traced         = "traced"           // a debugger is attached
	Undumpable     = "undumpable"       // its user may not read its memory
	Unreadable     = "unreadable"       // the agent could not read some files in /proc
	Seccomp        = "seccomp"          // it has a seccomp filter of its own
	Realtime       = "realtime"         // scheduling policy
	KernelWorker   = "kernel-worker"    // it has threads that run kernel code
	IOUring        = "io-uring"         //
	AIO            = "aio"              // kernel AIO contexts
	BPF            = "bpf"              //
	Perf           = "perf"             // perf events
	KVM            = "kvm"              //
	VFIO           = "vfio"             //
	Userfaultfd    = "userfaultfd"      // a program handles its page faults
	CPUTimer       = "cpu-timer"        // a POSIX timer that counts CPU time
	DeviceMapping  = "device-mapping"   //
	FUSEMapping    = "fuse-mapping"     // it maps a file of a FUSE file system
	HugePages      = "hugetlb"          //
	SecretMemory   = "secret-memory"    // memfd_secret
	SealedMemory   = "sealed-memory"    // mseal
	ProtectionKey  = "protection-key"   //
	ShadowStack    = "shadow-stack"     //
	Uprobes        = "uprobes"          //
	SharedMemory   = "shared-memory"    // other processes have it, or can get it
	AliasedMemory  = "aliased-memory"   // it maps a file that it has also open for writing
	SharedSpace    = "shared-space"     // another process in the same address space
	Bits32         = "32-bit"           //
	Personality    = "personality"      //
	TimeNamespace  = "time-namespace"   //
	PIDNamespace   = "pid-namespace"    // it, or its children, have other PIDs there
	UserNamespace  = "user-namespace"   // its uid or gid is not mapped
	VDSO           = "vdso"             // it has changed its vDSO
	Dispatch       = "syscall-dispatch" // it handles its own system calls
	ProcessorMode  = "processor-mode"   // it makes RDTSC or CPUID fault
	LDT            = "ldt"              // it has segments of its own (modify_ldt)
	WriteExec      = "write-execute"    // it may not make memory executable
	CPUFeature     = "cpu"              // the target's processor lacks features
	PIDMax         = "pid-max"          // its PID is too high for the target
	TooManyAreas   = "max-map-count"    // more memory areas than a kernel allows
	TooManyThreads = "too-many-threads" // more threads and areas than fit into the shared page
)

// Values of image.Refusal.What that only Unfit returns.
const (
	Young   = "young"   // it has not run for long enough since its start
	Idle    = "idle"    // it was idle for most of the last period
	Linker  = "linker"  // it mostly reads and writes files
	Desktop = "desktop" // it is a part of the desktop
	Session = "session" // a login session depends on it
)
