// Package stay decides where a process runs, and whether it may. Its one invariant: a process
// continues at home only if its guest can have no further effect.
//
// A stay is the time that a process spends on one host. An agent has one Home for all its own
// processes, and one Host for all its guests. Step takes an event and the time, and returns actions.
// The driver performs the actions of each process in their order, and reports results as further
// events. Each event is declared above the method that handles it. phases.go has all changes of phase.
//
// # Words
//
//	agent       mosixd; its packages node/home and node/host are the drivers of Home and Host
//	keeper      the small process on the host that kills guests at the end of their lease
//	region      memory that an agent shares with a shadow or a guest; it outlives the agent
//	store       the file at home that has the copy
//	epoch       the number of a process's move; it tells the frames of two stays apart
//	shadow      the original process, parked at home
//	guest       the instance that computes on the host; it has effects only through its shadow
//	family      processes that share memory, and have left together
//	image       the state of a process without its memory
//	copy        memory and image of a guest at one moment, kept at home; such a guest is protected
//	lease       the time until the host's keeper kills the guest, even if the agent there is dead
//	attach      the host opens the connection for a guest's calls, and gets a lease
//	homecoming  the move home, in which no work is lost
//	takeover    home continues from the copy without the host's help, and repeats the work since
//	record      the state and the lease in the shadow's region, which the next agent reads
//	order       an event that may have to wait; it gets exactly one Answer
//	turn        the permission to begin a large copy
//
// # The owner of the host returns during a copy
//
//  1. The host gets the order GoHome with Yield. It does not let the copy finish: CancelCopy.
//     Home keeps its last complete copy.
//  2. After CopyEnded the host begins a homecoming that freezes the guest first: SendHome.
//  3. Home gets Offer. It discards the incomplete copy, and grants no turns until the homecoming ends.
//  4. If the homecoming fails or is refused, the host tries again after 50 ms.
//  5. When the owner's time is up, the driver cancels the order. The host kills the guest, and
//     reports that. Home takes over, after the report or after a silence.
//
// The host does not kill a guest that it knows to have no copy. Such a guest gets two attempts
// without a time limit. Home never gives a valid copy up, so the host can rely on it while the link is down.
//
// # The link fails after Commit
//
// Commit is the last frame of the source of a move. On the way out:
//
//  1. Home is Unconfirmed. It cannot know whether the guest runs, and has made none of its calls.
//  2. The guest has only the short lease. If it attaches in time, the phase becomes Away.
//     If the link fails between AskLongLease and Connect, home must wait for the long lease.
//  3. Otherwise the keeper kills it. Home waits migrator.Margin longer, and the process continues
//     from the state in which it left: Resume. A family waits for its longest lease.
//
// On the way home:
//
//  1. Before Commit, home has stored the last image (Ready), and the host has shortened the lease.
//     Home shortens it too, unless the host's notice (LeasesShortened) is also lost.
//  2. The host gets no answer to Commit. The guest is Fenced: it never runs or attaches again.
//  3. If Commit has arrived, the process runs at home at once, unless an attach has overtaken it.
//  4. If not, home is Undecided: the host may have given up before Commit, and would then attach.
//     At the end of the lease, the process continues from the last image: Resume.
//
// In both directions a protected process need not wait for the lease. Home takes over when the
// host is silent, as soon as it has the memory and can use the shadow. A process without a copy is
// lost if its lease ends in the phase Away. So is one whose copy is destroyed during its takeover.
//
// # A migrate command meets a takeover
//
// The command gives up to three orders: Migrate, then Recall if the process is away, and then
// Reserve if its target is another host. Migrate only asks, and moves nothing. A command sets
// Migrate.Patient and Recall.Limited. It delays a takeover only while it holds a reservation, and in
// the phases Landing and Ready.
//
//  1. In TakingOver, Migrate succeeds, but see step 3. Recall sends nothing, and waits for up to a minute.
//  2. The end of the takeover answers Recall like a homecoming. The command goes on from home.
//  3. In Restoring the process may already run. Migrate waits for the end of that phase, and then
//     judges from home. So "migrate home" gets ErrAlreadyThere. A command whose target is the lost
//     host waits in TakingOver too. After 3 s these waits end with ErrMoving.
//  4. If the command was first, a takeover breaks off its homecoming in Returning, and step 1
//     follows. From Landing on the homecoming goes first. The takeover follows only if that fails.
package stay
