package save

import (
	"cmp"
	"os"

	"mosix/internal/kern"
	"mosix/migrator/checkpoint"
)

// pipe has a descriptor of each end that the job has.
type pipe struct{ reader, writer *opening }

func (p *pipe) end() *opening { return cmp.Or(p.reader, p.writer) }

func (f *files) addPipe(o *opening) {
	i, known := f.pipeIndex[keyOf(o.facts)]
	if !known {
		i = len(f.pipes)
		f.pipeIndex[keyOf(o.facts)], f.pipes, f.job.Pipes = i, append(f.pipes, pipe{}), append(f.job.Pipes, checkpoint.Pipe{})
	}
	if o.File.Ref, o.File.Owner = i, o.owner(); o.File.Kind == checkpoint.FIFO {
		f.job.Pipes[i] = checkpoint.Pipe{Path: checkpoint.Text(o.Link), Owner: o.owner()}
	}
	if o.info.Writable() {
		f.pipes[i].writer = o
	}
	if o.info.Readable() {
		f.pipes[i].reader = o
	}
}

func (f *files) finishPipes() {
	const why = "It has a pipe to a process that is not its descendant; save their common ancestor, or give it a file with mosixctl redirect."
	for i, p := range f.pipes {
		h, saved := p.end().holder, &f.job.Pipes[i]
		if pid := f.outside.of(p.end().facts).pid; pid != 0 {
			f.refuse(OpenPipe, why, "%v, which process %d has too", h, pid)
		} else if f.frozen {
			f.failed(h, h.with(func(end *os.File) (err error) {
				if closed, _ := kern.HangsUp(end); !closed && (p.reader == nil || p.writer == nil) {
					f.refuse(OpenPipe, why, "%v", h)
				}
				if saved.Size, _ = kern.PipeFill(end); p.reader != nil {
					saved.Unread, err = kern.PeekPipe(end)
				}
				return err
			}))
		}
	}
}
