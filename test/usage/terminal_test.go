package usage

import (
	"fmt"
	"html"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	uv "github.com/charmbracelet/ultraviolet"
	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/vt"

	"mosix/lab"
	"mosix/test/wait"
)

// terminal is a program on a pseudo-terminal of 80 by 24 characters.
type terminal struct {
	t      testing.TB
	cmd    *lab.Cmd
	screen *vt.SafeEmulator
}

func (l login) terminal(line string) terminal {
	l.t.Helper()
	cmd := l.c.Command(l.node, l.as, "bash", "-c", "export TERM=xterm-256color LANG=C.UTF-8; exec "+line)
	cmd.TTY, cmd.Cols, cmd.Rows = true, 80, 24
	check(l.t, cmd.Start())
	screen := vt.NewSafeEmulator(80, 24)
	go func() { _, _ = io.Copy(screen, cmd.Terminal) }()
	go func() { _, _ = io.Copy(cmd.Terminal, screen) }() // answers to the program's queries
	l.t.Cleanup(func() { cmd.Terminal.Close() })
	return terminal{l.t, cmd, screen}
}

// press types keys, and waits until the screen matches the regular expression want.
func (t terminal) press(keys, want string) string {
	t.t.Helper()
	_, err := t.cmd.Terminal.WriteString(keys)
	check(t.t, err)
	return wait.Match(t.t, want, func() string { return ansi.Strip(t.screen.Render()) })
}

// quit types keys, after which the program must end well.
func (t terminal) quit(keys string) {
	t.t.Helper()
	t.press(keys, "")
	defer time.AfterFunc(patience, func() { _ = t.cmd.Signal(syscall.SIGKILL) }).Stop()
	check(t.t, t.cmd.Wait())
}

// html returns the screen as a page, for a picture.
func (t terminal) html() string {
	var b strings.Builder
	b.WriteString(`<meta charset=utf-8><body style="margin:12px;background:#14171c;color:#dde"><pre style="margin:0;font:15px/19px 'DejaVu Sans Mono',monospace">`)
	for y := range t.screen.Height() {
		for x := range t.screen.Width() {
			cell, style := t.screen.CellAt(x, y), ""
			if cell.Style.Fg != nil {
				r, g, b, _ := cell.Style.Fg.RGBA()
				style = fmt.Sprintf("color:rgb(%d,%d,%d);", r>>8+70, g>>8+70, b>>8+70) // lighter, for a dark background
			}
			if cell.Style.Attrs&uv.AttrBold != 0 {
				style += "font-weight:bold;"
			}
			if cell.Style.Attrs&uv.AttrReverse != 0 {
				style += "background:#dde;color:#14171c"
			}
			fmt.Fprintf(&b, `<span style="%s">%s</span>`, style, html.EscapeString(cell.Content))
		}
		b.WriteByte('\n')
	}
	return b.String()
}
