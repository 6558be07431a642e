package api

// NodeWishes holds the settings of a node's owner, in a row of mosixctl status. An older agent
// sends only TakesNoGuests.
type NodeWishes struct {
	TakesNoGuests bool `json:"takes_no_guests"`
	Blocked       bool `json:"blocked"`       // mosixctl block is in effect: no guests
	Stay          bool `json:"stay"`          // the balancer keeps the node's processes at home
	OwnerPresent  bool `json:"owner_present"` // a person uses the machine, so it takes no guests
}
