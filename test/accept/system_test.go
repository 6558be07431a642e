package accept

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"mosix/node/api"
	"mosix/test/cluster"
	"mosix/test/vm"
)

// systemScenes are the parts of TestSystemd. All but the first four begin with a job of home that runs on host.
var systemScenes = []struct {
	name string
	play func(*scene) error
}{
	{"services", (*scene).services},
	{"checkpoints", (*scene).checkpoints},
	{"boot", (*scene).boot},
	{"desktop", (*scene).desktop},
	{"unit", (*scene).unit},
	{"sleep", (*scene).sleep},
	{"night", (*scene).night},
	{"limits", (*scene).limits}, // no sleep may follow: see vm.Node.PowerOnWithTwoCPUs
	{"power cut", (*scene).powerCut},
	{"shutdown", (*scene).shutdown},
}

const systemConfig = "keep_awake = true\nguests = { cpus = 1.0, memory = '16MiB' }\n"

// TestSystemd runs mosix as its users do: from its package, on Debian with systemd, logind and only
// cgroup v2. Each of two kernels is once the home and once the host. The journals stay in bin.
func TestSystemd(t *testing.T) {
	onlyFull(t)
	root, err := cluster.ModuleRoot()
	must(t, err)
	box := filepath.Join(programs.Dir, "box")
	command(t, "cc", "-O1", "-pthread", "-o", box, "test/contain/testdata/box.c")
	kernels := [2]string{"6.1", "6.12.95"}
	p, err := vm.StartPair(uninterrupted, kernels, systemConfig, append(build(t, "chain"), box)...)
	must(t, err)
	defer func() {
		must(t, errors.Join(os.WriteFile(filepath.Join(root, "bin", "debian.log"), []byte(p.Logs(1<<20)), 0o644), p.Down()))
	}()
	for _, n := range p.Nodes {
		if _, err := n.Run(`test "$(stat -fc %T /sys/fs/cgroup)" = cgroup2fs; systemctl is-enabled mosixd`); err != nil {
			t.Fatal(err)
		}
	}
	for k, kind := range systemScenes {
		for i, host := range p.Nodes {
			passed := subtest(t, kind.name+",host="+kernels[i], func(t *testing.T) {
				s := &scene{t: t, pair: p, home: p.Nodes[1-i], host: host}
				steps := []func() error{s.begin, s.leave, func() error { return kind.play(s) }, s.end}
				if k < 4 {
					steps = steps[2:3]
				}
				if err := inTurn(steps...); err != nil {
					t.Fatalf("%v\nthe job says: %s\n%s", err, s.said.String(), p.Logs(30))
				}
				t.Logf("%d lines as without mosix", s.lines())
			})
			if !passed {
				return // the machines are in an unknown state
			}
		}
	}
}

// inTurn runs steps until one fails.
func inTurn(steps ...func() error) error {
	for i, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("step %d: %w", i+1, err)
		}
	}
	return nil
}

// unit restarts, kills and stops the service, with a guest present. After an orderly end the job is
// at home. After a crash systemd starts the next agent. If the host's agent starts slowly, home takes over.
func (s *scene) unit() error {
	const crash = `old=$(systemctl show -P MainPID mosixd); kill -9 $old
		until [ "$(systemctl show -P MainPID mosixd)" != $old ] && systemctl is-active -q mosixd; do sleep 0.5; done`
	return inTurn(
		do(s.host, "systemctl restart mosixd"), s.isHome, s.leave,
		do(s.home, "systemctl restart mosixd"), s.isHome, s.leave,
		do(s.home, crash), s.isAway,
		do(s.host, crash), s.advances, s.stay,
		do(s.host, "mosixctl agent stop"), s.isHome,
		prints(s.host, "systemctl show -P Result mosixd; find /sys/fs/cgroup -path '*/mosix*' -name cgroup.procs | xargs cat", `^success$`),
		do(s.host, "mosixctl agent start"), s.leave,
	)
}

// stay moves the job to its host, unless it is there.
func (s *scene) stay() error {
	p, err := s.process()
	if err != nil || p.Where == s.host.Name {
		return err
	}
	return s.leave()
}

// limits checks that the kernel throttles a guest that computes too much. It must also throttle one
// that grows too large, until that has gone home.
func (s *scene) limits() error {
	const second = "/sys/devices/system/cpu/cpu1/online"
	in := "cd /sys/fs/cgroup/mosix-" + string(s.host.Name) + "; "
	return inTurn(
		s.host.PowerOff, s.isHome, s.host.PowerOnWithTwoCPUs, s.leave,
		do(s.host, "systemctl daemon-reload; systemd-run --wait -p CPUQuota=50% -p MemoryMax=64M true"),
		prints(s.host, in+"cat cpu.max memory.high cpu.weight.nice", `^20000 20000\n16777216\n1[89]$`),
		prints(s.host, in+"cat */cgroup.procs | xargs ps -o comm=", `(?m)^mosix-guest$`),
		do(s.host, "echo 1 >"+second), s.counts(in+"sed -n 's/^nr_throttled //p' cpu.stat", "USR1"), s.isAway, do(s.host, "echo 0 >"+second),
		s.counts(in+"sed -n 's/^high //p' memory.events", "USR2"), s.cameHome(api.CauseOwner),
		prints(s.host, in+"grep '^oom_kill ' memory.events", `^oom_kill 0$`),
	)
}

// counts returns a step that sends a signal to the job, and waits until the host prints a higher count.
func (s *scene) counts(script, signal string) func() error {
	return func() error {
		before, err := s.host.Run(script)
		if err != nil {
			return err
		}
		if _, err := s.home.Run("kill -" + signal + " " + s.pid); err != nil {
			return err
		}
		return s.host.Await("a higher count", do(s.host, fmt.Sprintf(`test "$(%s)" -gt %s`, script, before)))
	}
}

// shutdown switches the host off. Its agent must send the guest home while the network is up, and
// start again at the next boot.
func (s *scene) shutdown() error {
	return inTurn(s.host.PowerOff, s.cameHome(api.CauseShutdown), s.host.PowerOn, s.leave)
}

// sleep suspends the host through logind, and then the home. Before either sleeps, the job must be home.
func (s *scene) sleep() error {
	const locks = "systemd-inhibit --no-legend --list | awk '/^mosix/ {print $NF}' | sort | xargs"
	return inTurn(
		awaits(s.host, locks, `^block delay$`), s.host.Suspend, s.cameHome(api.CauseSleep), s.host.Wake, awaits(s.host, locks, `^delay$`), s.leave,
		awaits(s.home, locks, `^delay$`), s.home.Suspend, prints(s.host, guests, `^$`), s.home.Wake, s.cameHome(api.CauseSleep), s.leave,
	)
}

// night suspends the host without notice, and wakes it when its guest is stale. Then the home sleeps
// without notice, for longer than the lease.
func (s *scene) night() error {
	lease := func(d string) func() error {
		return func() error {
			toml := systemConfig + "lease = '" + d + "'"
			return errors.Join(s.home.Configure(toml), s.host.Configure(toml))
		}
	}
	return inTurn(
		s.stopBetweenCalls, s.host.SuspendAtOnce,
		s.resume, s.cameHome(api.CauseTakeover), s.host.Wake, awaits(s.host, guests, `^$`), lease("1m"), s.leave,
		s.home.SuspendAtOnce, awaits(s.host, guests, `^$`), s.home.Wake, s.cameHome(api.CauseTakeover), lease("10m"), s.leave,
	)
}

// stopBetweenCalls stops the job while it waits for no call at home. The kernel cannot freeze a thread in that
// wait (state D), and a stopped shadow does not end it.
func (s *scene) stopBetweenCalls() error {
	for range 5 {
		if _, err := s.home.Run("kill -STOP " + s.pid); err != nil {
			return err
		}
		state, err := s.host.Run("sleep 2; " + guests)
		if err != nil {
			return err
		}
		if !strings.HasPrefix(state, "D") {
			return awaits(s.host, guests, `^T`)()
		}
		if err := inTurn(s.resume, s.advances); err != nil {
			return err
		}
	}
	return errors.New("each of five stops found the job in a call")
}

// resume continues the stopped job, and its parent, which has stopped with it.
func (s *scene) resume() error {
	return do(s.home, "kill -CONT "+s.pid+" $(ps -o ppid= "+s.pid+")")()
}

// powerCut kills the qemu of the host.
func (s *scene) powerCut() error {
	return inTurn(s.host.PowerCut, s.cameHome(api.CauseTakeover), s.host.PowerOn, s.leave)
}

// guests is a script that prints the jobs that are alive on a host.
const guests = "ps -o stat=,pid= -C mosix-guest | sed /^Z/d"

// awaits is like prints, but repeats the script until its output matches.
func awaits(n *vm.Node, script, want string) func() error {
	return func() error { return n.Await("an output", prints(n, script, want)) }
}

// do returns a step that runs a script as root.
func do(n *vm.Node, script string) func() error { return prints(n, script, "") }

// prints is like do, but the output must match the regular expression want.
func prints(n *vm.Node, script, want string) func() error {
	return func() error {
		out, err := n.Run(script)
		if err == nil && !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("%s: %s: printed %q, want %#q", n.Name, script, out, want)
		}
		return err
	}
}

// scene is one run of the program chain, in a login session of home.
type scene struct {
	t          *testing.T
	pair       *vm.Pair
	home, host *vm.Node
	job        *vm.Process
	pid        string
	out, said  transcript
}

// transcript is a buffer for concurrent use.
type transcript struct {
	mu   sync.Mutex
	text []byte
}

func (t *transcript) Write(b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, b...)
	return len(b), nil
}

func (t *transcript) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(t.text)
}

func (s *scene) lines() int { return strings.Count(s.out.String(), "\n") }

// begin starts the job.
func (s *scene) begin() (err error) {
	if s.job, err = s.home.Login("work-chain", &s.out, &s.said); err != nil {
		return err
	}
	err = s.home.Await("the PID of the job", func() error {
		_, err := fmt.Sscanf(s.said.String(), "pid %s\n", &s.pid)
		return err
	})
	if err != nil {
		return err
	}
	return prints(s.home, "cat /proc/"+s.pid+"/cgroup", `^0::/user.slice/.*/session-\w+.scope$`)()
}

// end ends the job, and compares its output with that of an undisturbed run.
func (s *scene) end() error {
	if _, err := s.home.Run("kill " + s.pid + "; while [ -e /proc/" + s.pid + " ]; do sleep 0.2; done"); err != nil {
		return err
	}
	if status, err := s.job.Wait(); err != nil || status != 0 {
		return errors.Join(fmt.Errorf("the job ended with status %d", status), err)
	}
	want, err := s.home.Run(fmt.Sprint("work-chain ", s.lines()))
	if err == nil && s.out.String() != want+"\n" {
		return fmt.Errorf("the job printed\n%swant\n%s", s.out.String(), want)
	}
	return err
}

// advances waits until the job has printed 20 more lines.
func (s *scene) advances() error {
	want := s.lines() + 20
	return s.home.Await(fmt.Sprintf("line %d of the job", want), func() error {
		if n := s.lines(); n < want {
			return fmt.Errorf("it has printed %d", n)
		}
		return nil
	})
}

// leave moves the job to the host.
func (s *scene) leave() error {
	return inTurn(s.pair.Ready, do(s.home, "mosixctl migrate "+s.pid+" "+string(s.host.Name)), s.isAway)
}

// process returns the job's row of mosixctl ps.
func (s *scene) process() (api.Process, error) {
	var ps api.Processes
	if err := s.home.Get("/v1/processes?all=1", &ps); err != nil {
		return api.Process{}, err
	}
	i := slices.IndexFunc(ps.Processes, func(p api.Process) bool { return !p.Guest && strconv.Itoa(int(p.PID)) == s.pid })
	if i < 0 {
		return api.Process{}, errors.New("mosixctl ps does not list the job")
	}
	return ps.Processes[i], nil
}

func (s *scene) isHome() error { return s.runsOn(s.home) }
func (s *scene) isAway() error { return s.runsOn(s.host) }

// runsOn checks that the job advances, and is on n afterwards.
func (s *scene) runsOn(n *vm.Node) error {
	if err := s.advances(); err != nil {
		return err
	}
	p, err := s.process()
	if err == nil && p.Where != n.Name {
		return fmt.Errorf("the job runs on %s, want %s", p.Where, n.Name)
	}
	return err
}

// cameHome returns a step that waits until the job runs at home, and checks the cause of that move.
func (s *scene) cameHome(cause string) func() error {
	return func() error {
		var last api.Move
		err := s.home.Await("the return of the job", func() error {
			var all api.Moves
			err := s.home.Get("/v1/moves", &all)
			for _, m := range all.Moves {
				if strconv.Itoa(int(m.PID)) == s.pid && m.Result == api.ResultMoved {
					last = m
				}
			}
			if err == nil && last.To != s.home.Name {
				return fmt.Errorf("its last move is %+v", last)
			}
			return err
		})
		if err != nil {
			return err
		}
		if last.Cause != cause {
			return fmt.Errorf("the job came home with the cause %s, want %s", last.Cause, cause)
		}
		return s.isHome()
	}
}
