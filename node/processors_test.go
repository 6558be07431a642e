package node

import (
	"runtime"
	"testing"

	"mosix/internal/kern"
)

func TestRuntimeFollowsTheProcessors(t *testing.T) {
	before := kern.Processors() + 1
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(before))
	own := processors{count: before}
	own.follow()
	if runtime.GOMAXPROCS(0) >= before || own.usable() != float64(before-1) {
		t.Errorf("one of %d processors is gone, but Go uses %d, and the budget %g", before, runtime.GOMAXPROCS(0), own.usable())
	}
}
