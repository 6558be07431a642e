package survive

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/soak"
)

var releases = flag.String("release", "0235e809,f157ceb8", "commits whose agents TestBesideRelease runs on one node, separated by commas")

// TestBesideRelease: agents of the last releases work with this one, as home and as host. Jobs leave, come
// home, are taken over, and are away while the old agent is replaced.
func TestBesideRelease(t *testing.T) {
	soak.Only(t, "release")
	need(t, "git")
	for commit := range strings.SplitSeq(*releases, ",") {
		t.Run(commit, func(t *testing.T) { besideRelease(t, commit) })
	}
}

func besideRelease(t *testing.T, commit string) {
	agents := buildAgents(t, commit)
	for role, node := range map[string]id.Node{"home": "n1", "host": "n2"} {
		t.Run(role, func(t *testing.T) {
			chooser := filepath.Join(t.TempDir(), "mosixd")
			script := fmt.Sprintf("#!/bin/sh\n[ $(hostname) = %s ] && [ ! -e /tmp/upgraded ] && set -- released \"$@\" || set -- current \"$@\"\nagent=%s/bin/%s/$1/mosixd; shift; exec $agent \"$@\"\n",
				node, lab.Root, filepath.Base(agents))
			must(t, os.WriteFile(chooser, []byte(script), 0o755))
			s, err := Up(lab.Options{Name: "release", Mosixd: chooser, Bind: []string{agents}})
			must(t, err)
			defer func() { must(t, s.Down()) }()
			if commit == "0235e809" && role == "host" { // it logs an error if the tour kills a guest that is getting a signal
				s.ExpectErrors(`@n1 err="the process has ended (ptrace seize on`)
			}
			must(t, s.runsAgent(node, "released"))
			mixes := []Mix{Full(), Quiet(), Full().With(Mix{"threads": 1, "relay": 0, "thread": 0})}
			must(t, s.withJobs(Watch{}, mixes, func(jobs []*Job) error {
				if err := s.tour(jobs); err != nil {
					return err
				}
				return s.upgrade(node, jobs)
			}))
		})
	}
}

// runsAgent checks from which directory of buildAgents the agent of node comes.
func (s *Site) runsAgent(node id.Node, dir string) error {
	agent, err := s.Agent(node)
	if err != nil {
		return err
	}
	exe, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", agent.HostPID))
	if filepath.Base(filepath.Dir(exe)) != dir {
		return fmt.Errorf("%s runs %q: %v", node, exe, err)
	}
	return nil
}

// upgrade lets the current agent find what the released one has left on node. The jobs must print before and after that.
func (s *Site) upgrade(node id.Node, jobs []*Job) error {
	advance := func(j *Job) error { return j.advance(50) }
	if err := errors.Join(each(jobs, advance), os.WriteFile(s.Path(node, "/tmp/upgraded"), nil, 0o644)); err != nil {
		return err
	}
	_, err := s.AgentKill(node)
	return errors.Join(err, s.StartAgent(node), s.runsAgent(node, "current"), each(jobs, advance))
}

// buildAgents returns a directory with current/mosixd, and with released/mosixd of commit.
func buildAgents(t *testing.T, commit string) string {
	root, err := cluster.ModuleRoot()
	bin, err2 := cluster.Programs()
	must(t, errors.Join(err, err2))
	dir := filepath.Join(t.TempDir(), "agents")
	const script = `install -D "$2/mosixd" "$0/current/mosixd"; git clone -q --shared . "$1"; cd "$1"; git checkout -q "$3"
		CGO_ENABLED=0 go build -trimpath -o "$0/released/" ./cmd/mosixd`
	build := exec.Command("bash", "-ec", script, dir, t.TempDir(), bin, commit)
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir
}

// tour moves the jobs to n2 once for each way back. They must print there, and at home afterwards.
func (s *Site) tour(jobs []*Job) error {
	printOn := func(node id.Node) error {
		return each(jobs, func(j *Job) error {
			if err := j.advance(50); err != nil {
				return err
			}
			if where := s.where(j.PID); where != node {
				return fmt.Errorf("process %d runs on %q, not on %s\n%s", j.PID, where, node, s.says("n1", j.PID))
			}
			return nil
		})
	}
	migrate := func(j *Job) error {
		_, err := s.Migrate("n1", cluster.User1, j.PID, api.ToHome)
		return err
	}
	kill := func(j *Job) error {
		if !s.killGuest("n2", j.PID) {
			return fmt.Errorf("n2 has no guest %d", j.PID)
		}
		return nil
	}
	for _, back := range []func(*Job) error{migrate, kill} {
		err := errors.Join(each(jobs, func(j *Job) error { return j.send("n2") }), printOn("n2"))
		if err != nil {
			return err
		}
		if err := errors.Join(each(jobs, back), each(jobs, (*Job).awaitHome), printOn("n1")); err != nil {
			return err
		}
	}
	return each(jobs, func(j *Job) error { return j.send("n2") })
}
