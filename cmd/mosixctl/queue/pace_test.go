package queue

import (
	"testing"
	"time"

	"mosix/node/api"
)

func TestPace(t *testing.T) {
	const gap = 100 * time.Millisecond
	var p Pace
	for _, step := range []struct {
		at               time.Duration
		free, most, want int
	}{
		{0, 8, 16, 8},
		{noticeTime, 8, 16, 8},
		{noticeTime + gap, 8, 16, 9},
		{noticeTime + gap, 8, 16, 9},
		{time.Minute, 8, 16, 10},
		{time.Minute, 14, 16, 14},
		{time.Hour, 14, 4, 4},
	} {
		if got := p.Limit(step.free, step.most, gap, time.Unix(1, 0).Add(step.at)); got != step.want {
			t.Errorf("%+v: %d jobs", step, got)
		}
	}
}

func TestOneSlowMoveDoesNotSetThePace(t *testing.T) {
	var moves []api.Move
	for _, ms := range []float64{80, 90, 5000} {
		moves = append(moves, api.Move{Home: "n1", From: "n1", Result: api.ResultMoved, TotalMS: ms})
	}
	if got := gapAfter(moves); got != gapFactor*90*time.Millisecond {
		t.Errorf("the gap is %v", got)
	}
}
