package handover

import (
	"context"
	"fmt"
	"net"
	"os"

	"mosix/cmd/mosixctl/queue/record"
	"mosix/migrator/checkpoint"
)

// Order asks a queue to move. mosixctl rehome sends it to record.Socket, which only the user can reach.
// The queue answers with the number of jobs for which it waits, and later with a record.State.
// The end of the sender's data withdraws the order.
type Order struct {
	To  string `json:"to"`
	Now bool   `json:"now"` // do not wait for the running jobs
}

// address names the socket in the open directory of a record. Its real path may be too long for bind.
func address(dir *os.File) *net.UnixAddr {
	return &net.UnixAddr{Net: "unix", Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), record.Socket)}
}

// Listen opens the socket for orders.
func Listen(h *record.Held) (net.Listener, error) {
	dir, err := os.Open(h.Dir)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	_ = os.Remove(h.Path(record.Socket)) // only an earlier run has left one
	l, err := net.ListenUnix("unix", address(dir))
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // the address is valid only while dir is open
	return l, nil
}

// Give sends the order to a running queue, and returns its state on the other node. If the queue finishes
// first, that is its last state here. accepted gets the number of jobs for which the queue waits.
func (o Order) Give(ctx context.Context, r record.Record, accepted func(jobs int)) (s record.State, err error) {
	dir, err := os.Open(r.Dir)
	if err != nil {
		return s, err
	}
	defer dir.Close()
	conn, err := net.DialUnix("unix", nil, address(dir))
	if err != nil {
		return s, fmt.Errorf("queue %s does not answer on %s: %w", r.Name(), r.Path(record.Socket), err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.CloseWrite() })() // fails only if the queue has ended
	stream := checkpoint.NewStream(conn)
	if err := stream.Done(o); err != nil {
		return s, err
	}
	var jobs int
	if err := stream.AwaitDone(&jobs); err != nil {
		return s, err
	}
	accepted(jobs)
	err = stream.AwaitDone(&s)
	return s, err
}
