package survive

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// replaceAgent kills the agent of a node, runs a command of user1 there, and starts the next agent.
func (s trial) replaceAgent(node id.Node, command string) {
	_, err := s.AgentKill(node)
	_, err2 := s.Shell(node, cluster.User1, command)
	must(s.t, errors.Join(err, err2, s.StartAgent(node)))
}

// TestStatusOfChild: a parent sees the stop after a handler with SA_RESETHAND, and a core file that was allowed
// late. That also holds if the host's agent is new.
func TestStatusOfChild(t *testing.T) {
	for name, x := range map[string]struct{ before, after string }{
		"stop": {`os.setpgid(0, 0); libc.sysv_signal(20, libc.labs)`, `os.kill(0, 20); os.kill(0, 20)`},
		"core": {`hard = resource.getrlimit(4)[1]; resource.setrlimit(4, (0, hard))`, `resource.setrlimit(4, (hard, hard)); ctypes.string_at(0)`},
	} {
		for _, adopted := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ",adopted=", adopted), func(t *testing.T) {
				s := startTrial(t, `
import resource; libc = ctypes.CDLL(None)
def start(until):
    if pid := os.fork(): gate(str(pid)); return pid
    os.closerange(1, 3); `+x.before+`; os.mkdir(str(os.getpid())); gate(until); `+x.after+`; os._exit(0)
want, pid = os.waitpid(start("."), os.WUNTRACED)[1], start("end"); open("child", "w").write(str(pid))
print(); print(want, os.waitpid(pid, os.WUNTRACED)[1])`)
				if s.sendChild(); adopted {
					s.replaceAgent("n2", ":")
				}
				must(t, s.touch("end"))
				if got := strings.Fields(s.rest()); len(got) != 2 || got[0] != got[1] {
					t.Errorf("the status at home and away: %q", got)
				}
			})
		}
	}
}

// TestLimitSetWithoutAgent: a limit that was set while home had no agent brings the guest home.
func TestLimitSetWithoutAgent(t *testing.T) {
	s := startTrial(t, "\nprint(); gate('end')")
	s.replaceAgent("n1", fmt.Sprint("prlimit --stack=1000000: --pid ", s.cmd.PID()))
	must(t, wait.Err("the homecoming", func() bool { return s.where(s.cmd.PID()) == "n1" }))
}

// TestHandlerOutlivesAgent: home's next agent knows a guest's new handler, and does not end the process for its silent host.
func TestHandlerOutlivesAgent(t *testing.T) {
	s := startTrialWith(t, lab.Options{Name: "trial", Protect: string(config.ProtectOff)}, ` # a takeover would hide the fault
print(); gate("go"); signal.signal(15, lambda *_: (print("caught"), os._exit(0))); os.mkdir("said"); gate("end")`)
	must(t, wait.Err("the handler", func() bool { return s.exists("said") }))
	s.replaceAgent("n1", ":")
	_, err := s.AgentKill("n2")
	must(t, errors.Join(err, syscall.Kill(s.cmd.HostPID(), syscall.SIGTERM)))
	time.Sleep(4 * time.Second) // no event shows that home lets it live
	must(t, s.StartAgent("n2"))
	if got := s.rest(); got != "caught\n" {
		t.Errorf("it has printed %q", got)
	}
}

// TestSignalIsNotRepeated: a guest without a copy does not get a handled signal again from its host's next agent.
// The agent has finished with the first signal when it delivers the second.
func TestSignalIsNotRepeated(t *testing.T) {
	s := startTrialWith(t, lab.Options{Name: "trial", Protect: string(config.ProtectOff)}, ` # a takeover would hide the fault
got = []
for n in 10, 12: signal.signal(n, lambda n, _: (got.append(n), os.makedirs(str(n), exist_ok=True)))
print(); gate("end"); print(got.count(10))`)
	for _, sig := range []syscall.Signal{syscall.SIGUSR1, syscall.SIGUSR2} {
		must(t, syscall.Kill(s.cmd.HostPID(), sig))
		must(t, wait.Err("the handler", func() bool { return s.exists(fmt.Sprint(int(sig))) }))
	}
	s.replaceAgent("n2", ":")
	must(t, s.touch("end"))
	if got := s.rest(); got != "1\n" {
		t.Errorf("the handler has run %q times", got)
	}
}
