package cli

import (
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/charmbracelet/x/ansi"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/cmd/mosixctl/queue"
)

// progressLine shows the progress of a queue or a move. On a terminal it uses one line below the output of
// the jobs.
type progressLine struct {
	to     io.Writer
	width  int  // columns of the terminal; 0: the output is not a terminal
	always bool // without a terminal, print a line for each finished job
	bar    bool

	mu      sync.Mutex
	done    int
	shown   bool
	midLine bool // a job has left a line on the terminal unfinished
}

func (l *progressLine) show(p queue.Progress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := fmt.Sprintf("%d of %d done, %d running, %d failed", p.Done, p.Total, p.Running, p.Failed)
	if l.bar && p.Total > 0 {
		const cells = 20
		text = fmt.Sprintf("%3d%% [%-*s] %s", 100*p.Done/p.Total, cells, strings.Repeat("#", cells*p.Done/p.Total), text)
	}
	if p.Left > 0 {
		text += ", about " + console.HumanSeconds(p.Left.Seconds()) + " left"
	}
	switch {
	case l.width > 0 && !l.midLine:
		l.printLocked(text)
	case l.width == 0 && l.always && p.Done != l.done:
		fmt.Fprintln(l.to, text)
	}
	l.done = p.Done
}

// print replaces the line on a terminal.
func (l *progressLine) print(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.printLocked(text)
}

func (l *progressLine) printLocked(text string) {
	fmt.Fprint(l.to, "\r"+console.Cut(text, l.width-1)+ansi.EraseLineRight)
	l.shown = true
}

func (l *progressLine) erase() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shown {
		fmt.Fprint(l.to, "\r"+ansi.EraseLineRight)
		l.shown = false
	}
}

// before returns a writer that erases the progress line before it writes to w.
func (l *progressLine) before(w io.Writer) io.Writer { return aboveProgress{l, w, widthOf(w) > 0} }

type aboveProgress struct {
	line     *progressLine
	to       io.Writer
	terminal bool
}

func (w aboveProgress) Write(b []byte) (int, error) {
	w.line.erase()
	if w.terminal && len(b) > 0 {
		w.line.mu.Lock()
		w.line.midLine = b[len(b)-1] != '\n'
		w.line.mu.Unlock()
	}
	return w.to.Write(b)
}
