package usage

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/vishvananda/netns"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/heavy"
	"mosix/test/wait"
)

func TestMain(m *testing.M) {
	code := m.Run()
	cluster.RemovePrograms()
	os.Exit(code)
}

// patience limits each wait. It is long enough for a very busy machine.
const patience = wait.Patience

func need(t testing.TB, programs ...string) {
	t.Helper()
	heavy.Test(t)
	feature.NeedPrograms(t, programs...)
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// source returns the absolute path of a file of the checkout.
func source(t testing.TB, path string) string {
	t.Helper()
	root, err := cluster.ModuleRoot()
	check(t, err)
	return filepath.Join(root, path)
}

func readSource(t testing.TB, path string) string {
	t.Helper()
	b, err := os.ReadFile(source(t, path))
	check(t, err)
	return string(b)
}

// login is a user on a node.
type login struct {
	t    testing.TB
	c    *cluster.Cluster
	node id.Node
	as   lab.As
}

func userOn(t testing.TB, c *cluster.Cluster, node id.Node) login {
	return login{t, c, node, cluster.User1}
}

func (l login) su(user string) login  { l.as.User = user; return l }
func (l login) root() login           { return l.su("root") }
func (l login) on(node id.Node) login { l.node = node; return l }

// try runs a line of bash, and returns all its output and its exit status.
func (l login) try(line string) (string, int) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	out, err := l.c.CommandContext(ctx, l.node, l.as, "bash", "-ec", line).CombinedOutput()
	return strings.TrimSpace(string(out)), lab.ExitCode(err)
}

// expect runs a line that must end with status, and whose output must match the regular expression want.
func (l login) expect(line string, status int, want string) string {
	l.t.Helper()
	out, got := l.try(line)
	if got != status || !regexp.MustCompile(want).MatchString(out) {
		l.t.Fatalf("%s@%s$ %s\n%s\nstatus %d; want %d and %s", l.as.User, l.node, line, out, got, status, want)
	}
	return out
}

func (l login) run(line string) string {
	l.t.Helper()
	return l.expect(line, 0, "")
}

func (l login) await(line, want string) string {
	l.t.Helper()
	return wait.Match(l.t, want, func() string { out, _ := l.try(line); return out })
}

func (l login) write(path, content string) {
	l.t.Helper()
	cmd := l.c.Command(l.node, l.as, "sh", "-c", `cat >"$0"`, path)
	cmd.Stdin = strings.NewReader(content)
	check(l.t, cmd.Run())
}

// background starts a command, and returns its PID.
func (l login) background(command string) string {
	l.t.Helper()
	return l.run(command + ` >/dev/null 2>&1 & while [ /proc/$!/exe -ef /proc/$$/exe ]; do sleep 0.01; done; echo $!`)
}

// sleeper starts a program with this name, and returns its PID.
func (l login) sleeper(name string) string {
	l.t.Helper()
	return l.background(fmt.Sprintf(`[ -e '%s' ] || cp /bin/sleep '%[1]s'; './%[1]s' 3600`, name))
}

// inNetwork calls f in the network namespace of a node. Sockets that f makes stay there.
func inNetwork[T any](c *cluster.Cluster, node id.Node, f func() (T, error)) (v T, err error) {
	pid, err := c.HostPID(node, 1)
	if err != nil {
		return v, err
	}
	ns, err := netns.GetFromPid(pid)
	if err != nil {
		return v, err
	}
	defer ns.Close()
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so no other goroutine gets this thread
		if err = netns.Set(ns); err == nil {
			v, err = f()
		}
	}()
	<-done
	return v, err
}
