package queue

import (
	"bytes"
	"io"
	"os"
)

// tagger writes a tag before each line.
type tagger struct {
	to      io.Writer
	tag     string
	midLine bool
}

func (t *tagger) Write(b []byte) (int, error) {
	var out []byte
	for line := range bytes.Lines(b) {
		if !t.midLine {
			out = append(out, t.tag...)
		}
		out, t.midLine = append(out, line...), line[len(line)-1] != '\n'
		if len(out) > 1<<16 { // a long tag multiplies the size of short lines
			if _, err := t.to.Write(out); err != nil {
				return 0, err
			}
			out = out[:0]
		}
	}
	if _, err := t.to.Write(out); err != nil {
		return 0, err
	}
	return len(b), nil
}

// tagged returns a writer for the output of job number seq.
func (o Options) tagged(w io.Writer, jobs *Jobs, seq int) io.Writer {
	if !o.Tag {
		return w
	}
	return &tagger{to: w, tag: jobs.tag(seq-1) + "\t"}
}

// keepTag stores the tag of a finished job beside its output, for Waiting.Print.
func (q *queue) keepTag(seq int) error {
	if !q.Tag {
		return nil
	}
	return os.WriteFile(q.store.tagPath(seq), []byte(q.jobs.tag(seq-1)+"\t"), 0o600)
}
