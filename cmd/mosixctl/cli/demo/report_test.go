package demo

import (
	"slices"
	"testing"

	"mosix/node/api"
)

func TestReportSaysWhyMovesFailed(t *testing.T) {
	balanced := goodRun(t, 40)
	balanced.moves = append(goodMoves(2), api.Move{PID: 105, Result: api.ResultFailed, Error: "no pivot_root"})
	r, err := judge(goodRun(t, 100), balanced)
	if err != nil {
		t.Fatal(err)
	}
	const want = "1 move failed, for example: no pivot_root"
	if !slices.Contains(r.Remarks, want) {
		t.Errorf("remarks %q, want %q", r.Remarks, want)
	}
}
