package api

// Values of Node.State.
const (
	NodeAlive   = "alive"
	NodeSuspect = "suspect"
	NodeDead    = "dead"
	NodeLeft    = "left"
	NodeExpired = "expired" // its certificate has expired
	NodeRemoved = "removed" // it was removed from the cluster
	// NodeOtherVersion is alive, but exchanges no loads and no processes with the answering node.
	NodeOtherVersion = "other-version"
	NodeOff          = "off" // it was admitted, but is no member now; only with ?admitted=1
)

// Values of Node.AdmitsWith.
const (
	WithAuthority    = "authority"     // the key of the cluster's authority
	WithWarrant      = "warrant"       // a warrant that needs no renewal
	WithShortWarrant = "short-warrant" // a warrant that the authority must renew each year
)

// Values of Process.State.
const (
	ProcessHome   = "home"
	ProcessMoving = "moving"
	ProcessAway   = "away"
	ProcessEnded  = "ended" // only in the output of mosixctl explain
)

// Values of Warning.What.
const (
	WarnHostSilent  = "host-silent" // a host of this node's processes does not answer
	WarnCertificate = "certificate" // a certificate expires soon, or has expired
	WarnRules       = "rules"       // the rules file cannot be read
	WarnLost        = "lost"        // a process was lost with its host in the last 24 hours
	// The following warnings explain why nodes cannot find or reach each other.
	WarnSeed        = "seed"          // a seed cannot be found or does not answer, and this node is alone
	WarnCluster     = "other-cluster" // a node belongs to another cluster
	WarnNotAdmitted = "not-admitted"  // a node presents no valid certificate
	WarnName        = "name-taken"    // two machines have the same name
	WarnUnreachable = "unreachable"   // a node is alive, but does not accept connections
	WarnVersion     = "other-version" // nodes have the state NodeOtherVersion
	WarnRemoved     = "removed"       // this node was removed from its cluster
)

// Values of MigrateResult.Result and Move.Result.
const (
	ResultMoved   = "moved"
	ResultRefused = "refused"
	ResultFailed  = "failed"
)

// Values of MigrateRequest.To that are not the name of a node. No node may have one of these names.
const (
	ToHome = "home"
	ToBest = "best"
)

// Values of MigrateRequest.Strategy.
const (
	Precopy     = "precopy"
	StopAndCopy = "stop-and-copy"
)
