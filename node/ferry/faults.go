package ferry

import "mosix/internal/fault"

// Fault points of a move, in the order in which the source and the target pass them. Tests arm them
// on either side.
var (
	AtOffer       = fault.Register("source-after-offer")
	AtPlant       = fault.Register("source-after-plant")
	AtRound       = fault.Register("source-after-round")
	AtFreeze      = fault.Register("source-after-freeze")
	AtFinal       = fault.Register("source-after-final")
	AtReady       = fault.Register("source-after-ready")
	AtPark        = fault.Register("source-after-park")
	AtProbe       = fault.Register("source-after-probe")
	AtCommit      = fault.Register("source-after-commit")
	AtGone        = fault.Register("source-after-running")
	AtBuild       = fault.Register("target-after-prepare")
	AtPages       = fault.Register("target-after-round")
	AtComplete    = fault.Register("target-before-ready")
	AtSaidReady   = fault.Register("target-after-ready")
	AtGotCommit   = fault.Register("target-after-commit")
	AtRun         = fault.Register("target-after-run")
	AtSaidRunning = fault.Register("target-after-running")
)

// BeforeRelease is the fault point at which a host serves new guests that would still die with its agent.
var BeforeRelease = fault.Register("host-before-release")
