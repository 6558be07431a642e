package workloads

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"time"

	"mosix/test/wait"

	"github.com/creack/pty"
)

// answerTime is the time limit for an answer at the terminal.
const answerTime = 30 * time.Second

// talk is a dialogue with the program terminal. It repeats the same script until it is told to end.
type talk struct {
	tty   *os.File
	heard *sharedBuffer
	at    int // end of the text that was processed
	first []byte
	stop  chan struct{}
	done  chan error
}

// startTalk copies the output of tty to heard, and starts the dialogue as soon as the program is
// ready.
func startTalk(tty *os.File, heard *sharedBuffer) *talk {
	t := &talk{tty: tty, heard: heard, stop: make(chan struct{}), done: make(chan error, 1)}
	go func() {
		b := make([]byte, 4096)
		// EIO means that the program has ended. The kernel looks for output first, and then for the end.
		// So a second read is needed for output that came between the two.
		for failed := 0; failed < 2; {
			n, err := tty.Read(b)
			_, _ = heard.Write(bytes.ReplaceAll(b[:n], []byte("\r"), nil)) // writes to a buffer never fail
			if err != nil {
				failed++
			}
		}
	}()
	go func() { t.done <- t.rounds() }()
	return t
}

// end finishes the current round, ends the program, and returns the script with its answers.
func (t *talk) end() ([]byte, error) {
	close(t.stop)
	err := <-t.done
	return t.first, err
}

func (t *talk) rounds() error {
	if err := t.expect("ready"); err != nil {
		return err
	}
	for n := 1; ; n++ {
		text, err := t.round(n)
		if err != nil {
			return fmt.Errorf("round %d at the terminal: %w", n, err)
		}
		if t.first == nil {
			t.first = text
		} else if !bytes.Equal(text, t.first) {
			return fmt.Errorf("round %d at the terminal:\n%s\ndiffers from the first one:\n%s", n, text, t.first)
		}
		select {
		case <-t.stop:
			if _, err := t.tty.WriteString("quit\n"); err != nil {
				return err
			}
			if err := t.expect("good"); err != nil {
				return err
			}
			_, err := t.line() // wait for the program's last line, which may arrive after its end
			return err
		default:
		}
	}
}

// round runs the script once.
func (t *talk) round(n int) ([]byte, error) {
	var text bytes.Buffer
	ask := func(send string, answers int) error {
		if _, err := t.tty.WriteString(send); err != nil {
			return err
		}
		fmt.Fprintf(&text, "%q", send)
		for range answers {
			line, err := t.line()
			if err != nil {
				return fmt.Errorf("after %q: %w", send, err)
			}
			fmt.Fprintf(&text, " → %s", line)
		}
		text.WriteByte('\n')
		return nil
	}
	for _, s := range []struct {
		send    string
		answers int
	}{
		{"hello\n", 1}, {"two\nlines\n", 2}, {strings.Repeat("long ", 40) + "\n", 1}, {"\n", 1}, {"abX\x7fc\n", 1}, {"gone\x15kept\n", 1},
		{"\x03", 1}, {"after\n", 1}, {"raw\n", 1}, {"a", 1}, {"\x03", 1}, {"\x04", 1}, {"\x1a", 1}, {"\r", 1}, {"\x7fxyz", 4}, {"q", 2}, {"cooked again\n", 1},
	} {
		if err := ask(s.send, s.answers); err != nil {
			return nil, err
		}
		time.Sleep(5 * time.Millisecond)
	}
	rows := uint16(20 + n%7)
	if err := pty.Setsize(t.tty, &pty.Winsize{Rows: rows, Cols: 100}); err != nil {
		return nil, err
	}
	if _, err := t.tty.WriteString("size\n"); err != nil {
		return nil, err
	}
	line, err := t.line()
	if err == nil && line != fmt.Sprintf("size %d 100", rows) {
		err = fmt.Errorf("the window has %d rows and 100 columns; the program sees %q", rows, line)
	}
	return text.Bytes(), err
}

// line returns the next line of the program's output.
func (t *talk) line() (string, error) {
	var line []byte
	_, ok := wait.Until(answerTime, func() (whole bool) {
		line, _, whole = bytes.Cut(t.heard.bytes()[t.at:], []byte("\n"))
		return whole
	})
	if !ok {
		return "", fmt.Errorf("no answer within %v; last heard %q", answerTime, line)
	}
	t.at += len(line) + 1
	return string(line), nil
}

// expect skips lines up to the line want.
func (t *talk) expect(want string) error {
	for {
		line, err := t.line()
		if err != nil {
			return fmt.Errorf("wait for %q: %w", want, err)
		}
		if line == want {
			return nil
		}
	}
}
