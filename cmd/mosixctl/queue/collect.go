package queue

import (
	"cmp"
	"errors"
	"io"
	"os"
	"os/exec"
	"time"
)

// collector copies the output of a job from pipes to files. If the job got the files directly, ">/dev/stderr" would
// truncate its earlier output.
type collector struct {
	pipes []*os.File // the reading ends
	ended chan error // one result for each
}

// start starts cmd with pipes to files as its standard output and error.
func (c *collector) start(cmd *exec.Cmd, files [2]*os.File) error {
	c.ended = make(chan error, len(files))
	for i, stream := range []*io.Writer{&cmd.Stdout, &cmd.Stderr} {
		r, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer w.Close()
		*stream = w
		c.pipes = append(c.pipes, r)
		go func() {
			_, err := io.Copy(struct{ io.Writer }{files[i]}, r)
			r.Close()
			c.ended <- err
		}()
	}
	return cmd.Start()
}

// wait follows the end of the job. It returns exec.ErrWaitDelay if a pipe still has a writer after outputAfter.
func (c *collector) wait() (err error) {
	for _, r := range c.pipes {
		_ = r.SetReadDeadline(time.Now().Add(outputAfter)) // fails if the pipe has ended
	}
	for range c.pipes {
		err = cmp.Or(err, <-c.ended)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return exec.ErrWaitDelay
	}
	return err
}
