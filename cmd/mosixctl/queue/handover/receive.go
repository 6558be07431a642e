package handover

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"mosix/cmd/mosixctl/queue"
	"mosix/cmd/mosixctl/queue/record"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/migrator/checkpoint"
)

// maxReasons is the number of reasons in a refusal.
const maxReasons = 10

// Receive takes a queue from conn, and starts it on the node here. socket is that of its agent.
func Receive(conn io.ReadWriter, here id.Node, socket string) error {
	sender := checkpoint.NewStream(conn)
	s, err := receive(conn, sender, here, socket)
	if err != nil {
		return errors.Join(err, sender.Fail(err))
	}
	return sender.Done(s)
}

func receive(conn io.Reader, sender *checkpoint.Stream, here id.Node, socket string) (s record.State, err error) {
	var o offer
	if err := sender.AwaitDone(&o); err != nil {
		return s, err
	}
	sh, err := o.judge()
	if err != nil {
		return s, err
	}
	if err := cmp.Or(sender.Done(sh), sender.AwaitDone(new(bool))); err != nil { // a check ends here
		return s, err
	}
	held, err := record.Create()
	if err != nil {
		return s, err
	}
	defer held.Release()
	s = held.Detached(record.State{Queue: o.Queue, Log: o.Log.Path})
	s.Node = here
	made, err := treesOf(held.Record, s, o.Checkpoints.Path, sh).unpack(conn)
	if err == nil {
		err = sender.AwaitDone(new(bool)) // tar takes a connection that breaks between two files for the end
	}
	if err == nil {
		err = held.SetState(s)
	}
	if err != nil {
		for _, path := range slices.Backward(made) {
			err = errors.Join(err, os.Remove(path))
		}
		return s, errors.Join(err, held.Remove())
	}
	// From here on the sender may give up the queue, so the record stays.
	if err := cmp.Or(sender.Done(s.Name), sender.AwaitDone(new(bool))); err != nil {
		return s, err
	}
	if err := held.Start(socket, true); err != nil {
		return s, err
	}
	return held.State()
}

// judge returns the places that this node shares with the sender, or the reasons against the queue.
func (o offer) judge() (shared, error) {
	var reasons image.Refusals
	refuse := func(why string) { reasons = append(reasons, image.Refusal{What: "file", Why: why}) }
	if _, err := record.Root(); err != nil {
		refuse(err.Error())
	}
	sh := shared{Log: exists(string(o.Log.Probe)), Checkpoints: exists(string(o.Checkpoints.Probe))}
	if !sh.Checkpoints && o.Checkpoints.contains(o.Log) {
		refuse(fmt.Sprintf("Its job log is inside %s, and the two cannot travel together. Start the queue with a --joblog outside of --dir.", o.Checkpoints.Path))
		return sh, &checkpoint.Failure{Text: "it was refused", Refusals: reasons}
	}
	var arriving []string
	if o.Log.Path != "" && !sh.Log {
		arriving = append(arriving, string(o.Log.Path), queue.OutputDir(string(o.Log.Path)))
	}
	if o.Checkpoints.Path != "" && !sh.Checkpoints {
		arriving = append(arriving, string(o.Checkpoints.Path))
	}
	for _, path := range arriving {
		if exists(path) {
			refuse(fmt.Sprintf("That node has another %s; move it away first.", path))
		}
	}
	for _, path := range o.Needs {
		if !exists(path) && !slices.Contains(arriving, path) {
			refuse(fmt.Sprintf("That node lacks %s; copy it there first.", path))
		}
	}
	if len(reasons) > 0 {
		return sh, &checkpoint.Failure{Text: "it was refused", Refusals: reasons[:min(len(reasons), maxReasons)]}
	}
	return sh, nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
