package api

import "mosix/internal/id"

// Admission has the fields of a Node that only GET /v1/status?admitted=1 sets. That request also lists
// the admitted machines that are off.
type Admission struct {
	LastSeenUnixMS int64 `json:"last_seen_unix_ms,omitempty"` // when it was last alive, or was admitted
	// AdmitsWith is WithAuthority, WithWarrant or WithShortWarrant. It is empty if the node cannot
	// admit machines, or if an old roster does not say how.
	AdmitsWith string `json:"admits_with,omitempty"`
}

// TokenRequest is the body of POST /v1/token. It requests a token with which machines join the
// cluster. Only root may send it.
type TokenRequest struct {
	ValidSeconds float64 `json:"valid_seconds"`
	Machines     int     `json:"machines"` // number of machines that may use it; 0: no limit
	// Address is the HOST:PORT at which joining machines reach this node. If it is empty, the
	// node's announced address is used.
	Address string `json:"address,omitempty"`
}

// Token answers a TokenRequest.
type Token struct {
	Token         string `json:"token"`
	ExpiresUnixMS int64  `json:"expires_unix_ms"`
	ID            string `json:"id,omitempty"` // as in ListedToken
}

// Tokens answers GET /v1/tokens: the valid tokens that this node has made, the oldest first. Only root
// may ask.
type Tokens struct {
	Tokens []ListedToken `json:"tokens"`
}

// ListedToken describes a token without its secret.
type ListedToken struct {
	ID            string `json:"id"`
	MadeUnixMS    int64  `json:"made_unix_ms"`
	ExpiresUnixMS int64  `json:"expires_unix_ms"`
	Machines      int    `json:"machines"` // number of machines that may still use it; 0: no limit
}

// RevokeRequest is the body of POST /v1/revoke. It revokes a token that this node has made, and is
// answered with that ListedToken. Only root may send it.
type RevokeRequest struct {
	ID string `json:"id"`
}

// RemoveRequest is the body of POST /v1/remove. It removes a node from the cluster. Only root may
// send it.
type RemoveRequest struct {
	Node   id.Node `json:"node"`
	Unseen bool    `json:"unseen,omitempty"` // remove the node even if this agent does not know it
	// KeyDestroyed is the administrator's word that the node has no copy of the authority's key.
	KeyDestroyed bool `json:"key_destroyed,omitempty"`
}

// Removed answers a RemoveRequest.
type Removed struct {
	Node id.Node `json:"node"`
	// The removal of a promoted node revokes the certificates that it has signed. Recertified lists the
	// nodes that got new ones, and MustJoin those that did not.
	Recertified []id.Node `json:"recertified,omitempty"`
	MustJoin    []id.Node `json:"must_join,omitempty"`
}

// LeaveRequest is the body of POST /v1/leave. It empties this node, and has the cluster remove it. The
// agent then takes and sends no processes until it ends. Only root may send it.
type LeaveRequest struct {
	Force bool `json:"force,omitempty"` // also if other machines then lose their certificates, now or within a year
}

// Departure answers a LeaveRequest.
type Departure struct {
	Removed
	Moved int  `json:"moved"` // number of guests and own processes that went home
	Told  bool `json:"told"`  // the other nodes have the removal
	// AuthorityDir is where mosixctl has put the key of the cluster's authority, if this machine had it.
	AuthorityDir string `json:"authority_dir,omitempty"`
}

// EmpowerRequest is the body of POST /v1/empower. It lets another node admit and remove machines.
// Only root may send it.
type EmpowerRequest struct {
	Node id.Node `json:"node"`
}

// Empowered answers an EmpowerRequest.
type Empowered struct {
	Node id.Node `json:"node"`
}
