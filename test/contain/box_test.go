package contain

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/wait"
)

const patience = time.Minute

// folder has the program box, and is the root of containers.
var folder string

var build = sync.OnceValue(func() error {
	var err error
	if folder, err = os.MkdirTemp("", "mosix-contain-"); err != nil {
		return err
	}
	return cluster.Compile(filepath.Join(folder, "box"), "-O1", "-static", "-pthread", "testdata/box.c")
})

func TestMain(m *testing.M) {
	code := m.Run()
	cluster.RemovePrograms()
	os.RemoveAll(folder)
	os.Exit(code)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// up starts a lab that has box. It needs the given programs.
func up(t *testing.T, o lab.Options, programs ...string) *cluster.Cluster {
	t.Helper()
	cluster.Need(t)
	feature.NeedPrograms(t, append(programs, "cc")...)
	cluster.Parallel(t)
	must(t, build())
	o.Name, o.Bind = strings.ToLower(strings.NewReplacer("Test", "", "/", "-").Replace(t.Name())), []string{filepath.Join(folder, "box")}
	return cluster.Start(t, o)
}

// box is a running testdata/box.c on n1.
type box struct {
	t   *testing.T
	c   *cluster.Cluster
	cmd *lab.Cmd
	pid int // on n1
	in  io.WriteCloser
	out *bufio.Reader
}

// start starts box as user1, through the command launcher if there is one.
func start(t *testing.T, c *cluster.Cluster, launcher ...string) *box {
	t.Helper()
	b := launch(t, c, append(launcher, "box")...)
	var err error
	b.pid, err = c.Innermost("n1", b.cmd.PID())
	must(t, err)
	return b
}

// launch runs a command that leads to box, and waits until that answers.
func launch(t *testing.T, c *cluster.Cluster, words ...string) *box {
	t.Helper()
	b := &box{t: t, c: c, cmd: c.Command("n1", cluster.User1, words[0], words[1:]...)}
	var err error
	b.in, err = b.cmd.StdinPipe()
	must(t, err)
	t.Cleanup(func() { b.in.Close() })
	out, err := b.cmd.StdoutPipe()
	must(t, err)
	b.out, b.cmd.Stderr = bufio.NewReader(out), os.Stderr
	must(t, b.cmd.Start())
	b.want("handled", "handled 0")
	return b
}

func (b *box) fail(format string, args ...any) {
	b.t.Helper()
	b.t.Fatalf("%s\n%s", fmt.Sprintf(format, args...), b.c.Says(b.pid))
}

// ask returns the answer to a command, or "" if the process has ended.
func (b *box) ask(command string) string {
	limit := time.AfterFunc(patience, func() { _ = b.cmd.Signal(syscall.SIGKILL) })
	defer limit.Stop()
	fmt.Fprintln(b.in, command)
	line, _ := b.out.ReadString('\n')
	return strings.TrimSpace(line)
}

func (b *box) want(command, answer string) {
	b.t.Helper()
	if got := b.ask(command); got != answer {
		b.fail("%s: got %q, want %q", command, got, answer)
	}
}

// dies gives a command that must end the process with this status of a shell.
func (b *box) dies(command string, status int) {
	b.t.Helper()
	b.want(command, "")
	if err := b.cmd.Wait(); lab.ExitCode(err) != status {
		b.fail("%s: %v, want status %d", command, err, status)
	}
}

func (b *box) migrate(as lab.As, to string) api.MigrateResult {
	b.t.Helper()
	r, err := b.c.Migrate("n1", as, b.pid, to)
	must(b.t, err)
	return r
}

func (b *box) move(to string) {
	b.t.Helper()
	if r := b.migrate(cluster.User1, to); r.Result != api.ResultMoved {
		b.fail("move to %s: %s %v %s", to, r.Result, r.Refusals, r.Error)
	}
}

// refused checks that a move to n2 is refused with this word, and with a text that contains part.
func (b *box) refused(word, part string) {
	b.t.Helper()
	if r := b.migrate(cluster.User1, "n2"); len(r.Refusals) != 1 || r.Refusals[0].What != word || !strings.Contains(r.Refusals.String(), part) {
		b.fail("move: %s %v %s; want the refusal %s with %q", r.Result, r.Refusals, r.Error, word, part)
	}
}

func (b *box) row() api.Process {
	p, _ := b.c.Process("n1", b.pid) // the caller notices an empty row
	return p
}

func (b *box) isOn(node id.Node) {
	b.t.Helper()
	if p := b.row(); p.Where != node {
		b.fail("the process is on %q, want %s", p.Where, node)
	}
}

func (b *box) await(what string, ok func() bool) {
	b.t.Helper()
	if _, ok := wait.Until(patience, ok); !ok {
		b.fail("waited in vain for %s", what)
	}
}

func (b *box) awaitHome() {
	b.t.Helper()
	b.await("the process to come home", func() bool { return b.row().State == api.ProcessHome })
}

// guest returns the PID on this machine of the only guest of n2.
func (b *box) guest() int {
	b.t.Helper()
	pids, err := b.c.Guests("n2")
	if err != nil || len(pids) != 1 {
		b.fail("the guests of n2 are %v, %v", pids, err)
	}
	return pids[0]
}
