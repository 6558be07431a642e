package shadow

import (
	"testing"

	"mosix/homeproxy"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/stub"
)

// results is an Output that records which results were sent.
type results struct {
	Output
	told, sent []homeproxy.Result
}

func (r *results) Result(_ id.HomePID, _ id.Seq, res homeproxy.Result) { r.told = append(r.told, res) }
func (r *results) Flush()                                              { r.sent = r.told }

// TestCancelBeforeBegin cancels a call that waits for one of this agent. The host must get its result
// at once.
func TestCancelBeforeBegin(t *testing.T) {
	out := &results{}
	s := &Shadow{out: out, slots: map[id.HomePID]*slot{7: {Slot: &stub.Slot{}, tid: 7, job: &job{}, queue: []*job{{seq: 5}}}}}
	if err := s.Cancel(7, 5); err != nil {
		t.Fatal(err)
	}
	if len(out.sent) != 1 || out.sent[0].Ret != -abi.ERestartNoInt {
		t.Errorf("the host got %+v", out.sent)
	}
}

// TestCancelOfSigtimedwait: the call follows a job of the agent, and its request can arrive twice.
func TestCancelOfSigtimedwait(t *testing.T) {
	const seq = 5
	for _, begun := range []bool{false, true} {
		sl := &slot{job: &job{}, queue: []*job{{next: &job{seq: seq}}}}
		if begun {
			sl.job.seq = seq
		}
		if done := sl.dropNext(seq); done == begun || !sl.queue[0].next.dropped {
			t.Errorf("the call has begun: %t; Cancel ends early: %t; the queued call is dropped: %t", begun, done, sl.queue[0].next.dropped)
		}
	}
}
