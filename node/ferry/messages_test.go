package ferry

import (
	"reflect"
	"strings"
	"testing"

	"mosix/internal/id"
	"mosix/internal/image"
)

func TestOfferOfAFamily(t *testing.T) {
	p := func(pid id.HomePID) id.Process { return id.Process{Home: "n1", PID: pid, Start: uint64(pid) * 7} }
	o := Offer{Process: p(10), Others: []id.Process{p(11), p(9)}, Epoch: 3, UID: 1000, Command: "x", Ready: 1, Cause: "command", Explicit: true}
	got, err := DecodeOffer(o.Encode())
	if err != nil || !reflect.DeepEqual(got, o) {
		t.Fatalf("%+v, %v; want %+v", got, err, o)
	}
	if f := got.Family(); len(f) != 3 || f[0] != p(10) || f[2] != p(9) {
		t.Errorf("the family is %v", f)
	}
	for _, bad := range []struct {
		others []id.Process
		why    string
	}{
		{[]id.Process{p(10)}, "twice"},
		{[]id.Process{p(11), p(11)}, "twice"},
		{make([]id.Process, image.MaxMembers), "limit"},
	} {
		o.Others = bad.others
		if _, err := DecodeOffer(o.Encode()); err == nil || !strings.Contains(err.Error(), bad.why) {
			t.Errorf("%d others: %v; want something with %q", len(bad.others), err, bad.why)
		}
	}
	o.Others = []id.Process{p(11)}
	for n, ok := range map[byte]bool{0: true, 1: true, 2: false, 255: false} {
		if got, err := o.member([]byte{n, 0, 0, 0}); ok != (err == nil) || ok && got != int(n) {
			t.Errorf("member %d: %d, %v", n, got, err)
		}
	}
	if _, err := o.member([]byte{0}); err == nil {
		t.Error("a frame of one byte names a member")
	}
}
