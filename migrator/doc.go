// Package migrator is the state machine of a move: it decides the next step of each end, even after
// a failure. Its one invariant: the process never runs on both nodes, whatever states the two ends
// are in.
//
// The source (home when a process leaves, the host when it returns):
//
//	Offered → Preparing → Copying → Frozen → Finishing → Parking → Parked → Committed → Gone
//	   └─────────┴───────────┴─────────┴────────┴───────────┴─────────┴────────┴──→ Stayed
//
// The target:
//
//	Offered → Building → Complete → Running
//	   └─────────┴──────────┴──→ Dropped
//
// Commit is the only irreversible message. A source that has sent it and gets no answer waits until
// the target's lease has certainly ended. A target in state Complete discards its copy if its lease
// ends before Commit arrives.
package migrator
