package thaw

import (
	"bytes"
	"fmt"

	"mosix/internal/id"
	"mosix/internal/region"
	"mosix/internal/seccomp"
	"mosix/internal/stub"
	"mosix/internal/wire"
)

// A guest has the numbers that its process sees at home. The init of a container is PID 1 of a namespace
// below that of its keeper, so the host's kernel gives it the signal rules of an init.

// initInDen is the PID that such a guest has for its keeper.
const initInDen = 2

// leader returns the PID that the guest sees.
func (p *Plan) leader() id.HomePID { return p.TIDs[0] }

// InDen returns the PID that a guest has for its keeper. own is the one that it sees itself.
func InDen(own id.HomePID) id.HomePID { return max(own, initInDen) }

// Sandbox is what the next agent must know about the guests of a den.
type Sandbox struct {
	Filters seccomp.Programs
	Nested  bool // the only guest has another PID at home: that in the header of the keeper's region
}

func sandboxIn(keeper *region.Region) []byte { return keeper.B[stub.SandboxOff:][:stub.SandboxSize] }

// put stores s in the region of a keeper.
func (s Sandbox) put(keeper *region.Region) error {
	if b := wire.Encode(s); copy(sandboxIn(keeper), b) < len(b) {
		return fmt.Errorf("the seccomp filters have %d bytes, the limit is %d", len(b), stub.SandboxSize)
	}
	return nil
}

// SandboxOf reads the Sandbox from the region of a keeper.
func SandboxOf(keeper *region.Region) (s Sandbox, err error) {
	err = wire.Decode(sandboxIn(keeper), &s)
	for i, b := range s.Filters {
		s.Filters[i] = bytes.Clone(b)
	}
	return s, err
}
