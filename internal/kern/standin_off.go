//go:build !standin

package kern

import "time"

// EmulatedCPU returns nothing in a released agent. See standin_on.go.
func EmulatedCPU(int) (used time.Duration, computes bool) { return 0, false }

// EmulatedWait returns measured in a released agent. See standin_on.go.
func EmulatedWait(_ int, measured time.Duration) time.Duration { return measured }
