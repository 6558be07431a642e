package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/api"
)

func TestWishesOutliveTheAgent(t *testing.T) {
	dir := t.TempDir()
	open := func() *presence {
		p := &presence{base: &base{conf: config.Config{StateDir: dir, Owner: "none"}, log: slog.New(slog.DiscardHandler)}}
		p.open()
		return p
	}
	p := open()
	if what, _ := p.closed(); p.own.Blocked || p.own.Stay || p.own.Owner != api.OpAuto || what != "" {
		t.Fatalf("nothing was ordered: %+v, %q", p.own.wishes, what)
	}
	if err := p.order(func(w *wishes) { w.Stay, w.Owner = true, api.OpGone }); err != nil {
		t.Fatal(err)
	}
	if p = open(); p.own.Blocked || !p.own.Stay || p.own.Owner != api.OpGone {
		t.Errorf("%+v", p.own.wishes)
	}
	if err := os.WriteFile(filepath.Join(dir, wishesFile), []byte("{half"), 0o600); err != nil {
		t.Fatal(err)
	}
	if what, _ := open().closed(); what != "blocked" || !open().own.Stay {
		t.Error("a node that cannot read what its owner has ordered takes guests, or sends processes away")
	}
	if err := p.order(func(w *wishes) { w.Blocked = false }); err != nil {
		t.Error(err)
	}
	if what, _ := open().closed(); what != "" {
		t.Errorf("it is still %s", what)
	}
}

func TestTripsEndWithTheirContext(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	var began atomic.Int32
	moved, left := trips(ctx, 2, func() ([]int, bool) { return []int{1, 2, 3, 4, 5}, false }, func(i int) id.Process { return id.Process{Home: "n3", PID: id.HomePID(i)} }, func(context.Context, int) error {
		if began.Add(1) == 2 {
			cancel(errors.New("the user has had enough"))
		}
		<-ctx.Done() // so that two are under way
		return nil
	})
	if began.Load() != 2 || moved != 2 || len(left) != 3 || left[0].Home != "n3" || left[0].Why != "the user has had enough" {
		t.Errorf("%d began, %d moved, left: %v", began.Load(), moved, left)
	}
}

// TestTripsFollowTheList: a process that appears during a trip, or after it, moves too. One that fails
// is tried once.
func TestTripsFollowTheList(t *testing.T) {
	var last, looks atomic.Int32
	last.Store(1)
	list := func() (all []int32, more bool) {
		if last.Load() == 2 && looks.Add(1) == 5 {
			last.Store(3)
		}
		return []int32{1, 2, 3}[:last.Load()], last.Load() == 2
	}
	moved, left := trips(t.Context(), 2, list, func(i int32) id.Process { return id.Process{PID: id.HomePID(i)} }, func(_ context.Context, i int32) error {
		if last.CompareAndSwap(1, 2) {
			return errors.New("it has forked")
		}
		return nil
	})
	if moved != 2 || len(left) != 1 || left[0].PID != 1 {
		t.Errorf("%d moved, left: %v", moved, left)
	}
}

// A return of the owner counts once, however often the agent must try to send a guest home.
func TestComeback(t *testing.T) {
	t0 := time.Unix(100, 0)
	var got []string
	report := func(went, left int, took time.Duration) { got = append(got, fmt.Sprint(went, left, took)) }
	var c comeback
	c.end(report)
	c.add(t0, t0.Add(time.Second), 2, 1, report)
	c.add(t0.Add(10*time.Second), t0.Add(11*time.Second), 1, 0, report)
	c.end(report)
	c.add(t0, t0.Add(time.Second), 0, 1, report) // then the owner goes again
	c.end(report)
	if want := []string{"3 0 11s", "0 1 1s"}; !slices.Equal(got, want) {
		t.Errorf("reported %q, want %q", got, want)
	}
}

// TestUnblockUndoesEvacuate: unblock ends the stay of evacuate, but not one that the owner has ordered.
func TestUnblockUndoesEvacuate(t *testing.T) {
	for ops, stay := range map[string]bool{
		"evacuate unblock": false, "evacuate evacuate unblock": false, "evacuate block unblock": false,
		"stay evacuate unblock": true, "evacuate stay unblock": true, "evacuate unblock stay unblock": true,
	} {
		var w wishes
		for op := range strings.FieldsSeq(ops) {
			w.apply(op)
		}
		if w != (wishes{Stay: stay}) {
			t.Errorf("%s: %+v", ops, w)
		}
	}
}
