package locks

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/procfs"
)

// script is a shell in a session of its own, which executes the lines that a test sends.
type script struct {
	id.Process
	t   *testing.T
	cmd *exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

func startScript(t *testing.T) *script {
	s := &script{t: t, cmd: exec.Command("sh")}
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	s.in, _ = s.cmd.StdinPipe()
	out, _ := s.cmd.StdoutPipe()
	must(t, s.cmd.Start())
	t.Cleanup(s.end)
	s.out = bufio.NewReader(out)
	s.Process = s.start("echo $$")
	return s
}

func (s *script) end() {
	s.in.Close()
	_ = s.cmd.Wait()
}

// start executes a line that prints a PID, and returns that process once the line has ended.
func (s *script) start(line string) id.Process {
	s.t.Helper()
	fmt.Fprintf(s.in, "%s\necho\n", line)
	var text string
	for range 2 {
		more, err := s.out.ReadString('\n')
		must(s.t, err)
		text += more
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(text))
	st, err := procfs.Default.Stat(pid)
	must(s.t, err)
	if pid != s.cmd.Process.Pid {
		p, _ := os.FindProcess(pid)
		s.t.Cleanup(func() { _ = p.Kill() })
	}
	for uint64(time.Duration(kern.Now(kern.ClockBoottime))/procfs.Tick) <= st.Start { // a later lock has a later tick
		time.Sleep(time.Millisecond)
	}
	return id.Process{Home: "n1", PID: id.HomePID(pid), Start: st.Start}
}

const (
	child  = "sleep 600 & echo $!"
	orphan = "(sleep 600 & echo $!)"
	daemon = "setsid -w sh -c '(sleep 600 & echo $!)'"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, dir string) *Table {
	table := Open(filepath.Join(dir, "locks.json"), slog.New(slog.DiscardHandler))
	t.Cleanup(func() {
		if table.forks != nil {
			table.forks.Close()
		}
	})
	return table
}

func expect(t *testing.T, table *Table, want Order, all map[string]id.Process) {
	t.Helper()
	for name, p := range all {
		if got := table.Of(p); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

func TestLaterChildrenInherit(t *testing.T) {
	table, s := open(t, t.TempDir()), startScript(t)
	before := map[string]id.Process{"older child": s.start(child), "older orphan": s.start(orphan)}
	must(t, table.Lock(s.Process))
	after := map[string]id.Process{"script": s.Process, "child": s.start(child), "orphan": s.start(orphan)}
	before["stranger"] = startScript(t).Process
	expect(t, table, Order{}, before)
	expect(t, table, Order{LockedBy: s.Process}, after)

	freed, own := s.start(child), s.start(child)
	must(t, table.Unlock(freed))
	must(t, table.Lock(own))
	must(t, table.Sweep())
	expect(t, table, Order{}, map[string]id.Process{"unlocked child": freed})
	expect(t, table, Order{LockedBy: s.Process}, after)

	must(t, table.Unlock(s.Process))
	after["next child"] = s.start(child)
	expect(t, table, Order{}, after)
	if named := table.Named(); len(named) != 1 || named[0] != own {
		t.Errorf("%v are locked, want only %v", named, own)
	}
	must(t, table.Unlock(own))
	if must(t, table.Sweep()); len(table.entries) > 0 || table.forks != nil {
		t.Errorf("without locks, %v is left", table.entries)
	}
}

// Nothing in /proc connects a daemon with the script that has started it.
func TestDaemonsInherit(t *testing.T) {
	feature.Need(t, feature.Root)
	dir, s := t.TempDir(), startScript(t)
	table := open(t, dir)
	must(t, table.Lock(s.Process))
	all := map[string]id.Process{"daemon": s.start(daemon)}
	s.end()
	must(t, table.Sweep())
	expect(t, table, Order{LockedBy: s.Process}, all)
	expect(t, open(t, dir), Order{LockedBy: s.Process}, all)
}

func TestNextAgent(t *testing.T) {
	dir, s := t.TempDir(), startScript(t)
	old, first := s.start(child), open(t, dir)
	must(t, first.Lock(s.Process))
	must(t, first.Select(s.Process, "cpus > 1"))
	want := Order{LockedBy: s.Process, Select: "cpus > 1"}
	all := map[string]id.Process{"script": s.Process, "child without an agent": s.start(child), "orphan without an agent": s.start(orphan)}
	next := open(t, dir)
	expect(t, next, want, all)
	if next.Of(old).Locked() {
		t.Error("the next agent locks a child that is older than the lock")
	}

	path := filepath.Join(dir, "locks.json")
	saved, err := os.ReadFile(path)
	must(t, err)
	for what, change := range map[string][2]string{
		"a reboot":     {`"boot_id":"`, `"boot_id":"0`},
		"a reused PID": {`"start":`, `"start":1`},
	} {
		must(t, os.WriteFile(path, bytes.ReplaceAll(saved, []byte(change[0]), []byte(change[1])), 0o600))
		t.Run(what, func(t *testing.T) { expect(t, open(t, dir), Order{}, all) })
	}

	must(t, os.WriteFile(path, saved, 0o600))
	s.end()
	delete(all, "script")
	expect(t, open(t, dir), want, all)
}

func TestDamagedFileLocksAll(t *testing.T) {
	dir, s := t.TempDir(), startScript(t)
	must(t, os.WriteFile(filepath.Join(dir, File), []byte("{"), 0o600))
	table := open(t, dir)
	all := map[string]id.Process{"script": s.Process, "later child": s.start(child)}
	first := lockedInit()[1].LockedBy
	expect(t, table, Order{LockedBy: first}, all)
	first.Home = s.Home
	must(t, table.Unlock(first))
	expect(t, table, Order{}, all)
}

func TestLockThatCannotBeSaved(t *testing.T) {
	if err := open(t, filepath.Join(t.TempDir(), "missing")).Lock(startScript(t).Process); err == nil {
		t.Error("no error")
	}
}
