package demo

import (
	"bytes"
	"fmt"
	"os"
	"sync/atomic"

	"mosix/internal/kern"
	"mosix/internal/mem"
)

// A unit of work has the size of the pipe that it is written to. So the feeder can write the next
// unit only after the program has read the previous unit. A guest waits for a copy before each read of
// its pipe, so a unit is worth many copies: a page has 16 lines, and each takes about 10 ms.
const (
	demoUnit = 64 << 10     // size of a unit that is a part of the corpus
	demoLine = mem.PageSize // size of the lines of dots, the unit for programs that read the corpus from a file
)

// demoFeeder writes units of work to the standard input of a program.
type demoFeeder struct {
	read, write *os.File
	fed         atomic.Int64 // units written so far
	corpus      []byte       // source of the units; nil: units are lines of dots
}

func newDemoFeeder(corpus string, data bool) (*demoFeeder, error) {
	f := &demoFeeder{}
	var err error
	if data {
		if f.corpus, err = os.ReadFile(corpus); err != nil {
			return nil, err
		}
		if len(f.corpus) < demoUnit {
			return nil, fmt.Errorf("%s has only %d bytes, less than one unit of work", corpus, len(f.corpus))
		}
	}
	if f.read, f.write, err = os.Pipe(); err != nil {
		return nil, err
	}
	if !data {
		err = kern.SetPipeSize(f.write, demoLine)
	}
	return f, err
}

// close closes the pipe of a program that was not started.
func (f *demoFeeder) close() {
	f.read.Close()
	f.write.Close()
}

var demoAgain = bytes.Repeat(append(bytes.Repeat([]byte{'.'}, demoLine/16-1), '\n'), 16)

func (f *demoFeeder) unit(i int) []byte {
	if f.corpus == nil {
		return demoAgain
	}
	at := i * demoUnit % (len(f.corpus) - demoUnit + 1)
	return f.corpus[at : at+demoUnit]
}

// feed writes units to the program, and returns how many it wrote. rounds is the number of units.
// If rounds is 0, feed writes until the function enough returns true.
func (f *demoFeeder) feed(rounds int, enough func() bool) (int, error) {
	f.read.Close() // the program has its own descriptor
	n := 0
	for ; n < rounds || rounds == 0 && !enough(); n++ {
		if _, err := f.write.Write(f.unit(n)); err != nil {
			f.write.Close()
			return n, fmt.Errorf("feed round %d: %w", n+1, err)
		}
		f.fed.Add(1)
	}
	return n, f.write.Close()
}
