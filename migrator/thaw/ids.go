package thaw

import "math/rand/v2"

// Each guest family has a pair of uids that no other process on this host has. The keeper gets the
// even uid, and the guests get the next uid. Only the uid reliably identifies a keeper or a guest,
// because a guest or a user can forge the contents of a region.
const (
	firstID = 0x60000000
	idPairs = 1 << 27
)

// newIDs returns a random uid for a keeper. Its guests get that uid plus 1.
func newIDs() uint32 { return firstID + 2*rand.Uint32N(idPairs) }

// IsKeeper reports whether uid, in this host's user namespace, is that of a keeper.
func IsKeeper(uid uint32) bool { return ours(uid) && uid%2 == 0 }

// IsGuest reports whether uid, in this host's user namespace, is that of a guest.
func IsGuest(uid uint32) bool { return ours(uid) && uid%2 == 1 }

func ours(uid uint32) bool { return uid >= firstID && uid < firstID+2*idPairs }
