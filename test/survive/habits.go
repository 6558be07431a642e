package survive

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/wait"
)

// Habit is an everyday use of a program that depends on when its output appears.
type Habit struct {
	Name  string
	line  string // for bash; job ROLE starts rewriter.c
	wire  wiring
	play  func(*scene) error
	codes string // the exit statuses of the pipeline
}

// wiring says what the standard input and output of a habit's line are.
type wiring int

const (
	pipes wiring = iota
	socket
	terminal
)

// Habits lists them.
var Habits = []Habit{
	{"a client with a timeout of 1 s, on pipes", "job client", pipes, (*scene).answer, "0"},
	{"a client with a timeout of 1 s, on a socket", "job client", socket, (*scene).answer, "0"},
	{"job | head -1", "job lines | head -1", pipes, (*scene).firstLine, "141 0"},
	{"job | less", "job flood | TERM=xterm less", terminal, (*scene).page, "141 0"},
	{"two threads with full pipes", "job duplex", pipes, (*scene).echoLate, "0"},
	{"a progress file", "job progress", pipes, (*scene).pollProgress, "0"},
	{"SIGKILL after saved", "job save", pipes, (*scene).killSaved, "137"},
}

// scene is the other side of a habit.
type scene struct {
	site  *Site
	dir   workDir
	pid   int
	in    *os.File // the job's standard input
	out   *bufio.Reader
	delay time.Duration // the longest from a write until it was seen
}

// Play runs a habit with a job that rewrites mib of memory, on host or, with "", at home. It returns the
// longest delay of output.
func (s *Site) Play(ctx context.Context, h Habit, mib int, host id.Node) (time.Duration, error) {
	dir, err := s.newDir("n1")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir.path)
	ctx, cancel := context.WithTimeout(ctx, 2*Patience)
	defer cancel()
	line := fmt.Sprintf(`exec 2>errors; job() { $TESTDATA/rewriter $1 %d; }; %s; echo ${PIPESTATUS[*]} >codes`, mib, h.line)
	cmd := s.CommandContext(ctx, "n1", dir.as, "bash", "-c", line)
	in, out, err := connect(cmd, h.wire)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	defer out.Close()
	sc := &scene{site: s, dir: dir, in: in, out: bufio.NewReader(out)}
	err = wait.Err("the start of the job", func() bool {
		text, _ := os.ReadFile(dir.file("pid"))
		sc.pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return sc.pid > 0
	})
	if err == nil && host != "" {
		err = s.sendProtected(ctx, sc.pid, host)
	}
	if err == nil {
		err = errors.Join(dir.touch("go"), h.play(sc))
	}
	if err != nil {
		cancel()
	}
	err = errors.Join(err, cmd.Wait())
	if codes, _ := os.ReadFile(dir.file("codes")); err == nil && strings.TrimSpace(string(codes)) != h.codes {
		err = wrongf("exit statuses %s, want %s", bytes.TrimSpace(codes), h.codes)
	}
	if err != nil {
		complaints, _ := os.ReadFile(dir.file("errors"))
		err = fmt.Errorf("%w\n%s%s", err, complaints, s.says("n1", sc.pid))
	}
	return sc.delay, err
}

// sendProtected moves a process of n1 to host, and checks that home has a copy.
func (s *Site) sendProtected(ctx context.Context, pid int, host id.Node) error {
	if err := s.send(ctx, pid, host); err != nil {
		return err
	}
	return wait.Err("a copy", func() bool { p, err := s.Cluster.Process("n1", pid); return err == nil && p.Protected() })
}

// connect starts cmd, and returns the other ends of its standard input and output.
func connect(cmd *lab.Cmd, w wiring) (in, out *os.File, err error) {
	var stdin, stdout *os.File
	switch w {
	case terminal:
		cmd.TTY, cmd.Rows, cmd.Cols = true, 24, 80
		err = cmd.Start()
		return cmd.Terminal, cmd.Terminal, err
	case socket:
		pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			return nil, nil, err
		}
		in, stdin = os.NewFile(uintptr(pair[0]), "socket"), os.NewFile(uintptr(pair[1]), "socket")
		out, stdout = in, stdin
	default:
		if stdin, in, err = os.Pipe(); err != nil {
			return nil, nil, err
		}
		if out, stdout, err = os.Pipe(); err != nil {
			return nil, nil, errors.Join(err, stdin.Close(), in.Close())
		}
	}
	defer stdin.Close()
	defer stdout.Close()
	cmd.Stdin, cmd.Stdout = stdin, stdout
	if err := cmd.Start(); err != nil {
		return nil, nil, errors.Join(err, in.Close(), out.Close())
	}
	return in, out, nil
}

// message matches a line of rewriter.c, also between the escape sequences of a pager.
var message = regexp.MustCompile(`(\d{19}) ([a-z]+ \d+)`)

// saw reports whether text has the message want, and then notes its delay.
func (sc *scene) saw(text, want string) bool {
	m := message.FindStringSubmatch(text)
	if m == nil || m[2] != want {
		return false
	}
	ns, _ := strconv.ParseInt(m[1], 10, 64) // the pattern allows only digits
	sc.delay = max(sc.delay, time.Since(time.Unix(0, ns)))
	return true
}

func (sc *scene) expect(format string, args ...any) error {
	want := fmt.Sprintf(format, args...)
	if line, err := sc.out.ReadString('\n'); !sc.saw(line, want) {
		return wrongf("got %q (%v), want %q", line, err, want)
	}
	return nil
}

func (sc *scene) answer() error {
	for i := range 3 {
		if err := sc.expect("request %d", i); err != nil {
			return err
		}
		if _, err := sc.in.WriteString("y"); err != nil {
			return err
		}
	}
	return nil
}

func (sc *scene) firstLine() error { return sc.expect("line 0") }

// page reads the first page of less, and quits. The job must wait at the full pipe until then, and
// so gets SIGPIPE.
func (sc *scene) page() error {
	for i := range 20 {
		if err := sc.expect("line %d", i); err != nil {
			return err
		}
	}
	time.Sleep(6 * time.Second) // lets the job fill the pipe
	_, err := sc.in.WriteString("q")
	_, _ = io.Copy(io.Discard, sc.out) // a terminal ends with EIO
	return err
}

// echoLate returns the job's output to it. The job reads only after that has filled its input.
func (sc *scene) echoLate() error {
	const pipeSize, total = 64 << 10, 512 << 10
	if _, err := io.CopyN(sc.in, sc.out, pipeSize); err != nil {
		return err
	}
	if _, err := sc.out.Peek(1); err != nil {
		return err
	}
	time.Sleep(time.Second) // the writing thread reaches its next write
	if err := sc.dir.touch("full"); err != nil {
		return err
	}
	_, err := io.CopyN(sc.in, sc.out, total-pipeSize)
	return err
}

func (sc *scene) pollProgress() error {
	for i := range 3 {
		if err := wait.Err("progress", func() bool {
			text, _ := os.ReadFile(sc.dir.file("progress"))
			return sc.saw(string(text), fmt.Sprint("done ", i))
		}); err != nil {
			return err
		}
		if err := sc.dir.touch(fmt.Sprint("seen", i)); err != nil {
			return err
		}
	}
	return nil
}

func (sc *scene) killSaved() error {
	if err := sc.expect("saved 0"); err != nil {
		return err
	}
	for _, p := range sc.site.Processes("n1") {
		if p.Inner == sc.pid {
			p.Kill()
		}
	}
	var want []byte
	for i := range byte(8) {
		want = append(want, bytes.Repeat([]byte{'a' + i}, 64<<10)...)
	}
	got, err := os.ReadFile(sc.dir.file("result"))
	if err == nil && !bytes.Equal(got, want) {
		err = wrongf("the file is incomplete")
	}
	return err
}
