package api

// NodeWishes has the settings of a node's owner, in a row of mosixctl status. An older agent sends
// only TakesNoGuests.
type NodeWishes struct {
	TakesNoGuests bool `json:"takes_no_guests"`
	Blocked       bool `json:"blocked"`       // by command: it takes no guests
	Stay          bool `json:"stay"`          // its balancer sends none of its processes away
	OwnerPresent  bool `json:"owner_present"` // a person uses the machine: it takes no guests
}
