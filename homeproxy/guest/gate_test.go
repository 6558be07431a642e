package guest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mosix/homeproxy"
	"mosix/homeproxy/files"
	"mosix/internal/abi"
	"mosix/internal/id"
	"mosix/internal/kern"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// TestOnlyTheGateAnswers: no other file answers a call, keeps an answer, or sends a call home. And
// Guest stays small enough to be read.
func TestOnlyTheGateAnswers(t *testing.T) {
	const mostMethods = 199
	exits := []string{"kern.NotifSend", "respond", ".finishLocked", ".keepLocked", ".dispatchLocked", ".link.Call"}
	names, _ := filepath.Glob("*.go")
	methods, inGate, set := 0, map[string]bool{}, token.NewFileSet()
	for _, name := range slices.DeleteFunc(names, func(n string) bool { return strings.HasSuffix(n, "_test.go") }) {
		f, err := parser.ParseFile(set, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		uses := func(e ast.Expr, ends ...string) {
			for _, end := range ends {
				if text := types.ExprString(e); strings.HasSuffix(text, end) && name == "gate.go" {
					inGate[end] = true
				} else if strings.HasSuffix(text, end) {
					t.Errorf("%s uses %s: return a step instead, which gate.go takes", set.Position(e.Pos()), text)
				}
			}
		}
		ast.Inspect(f, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv != nil && types.ExprString(n.Recv.List[0].Type) == "*Guest" {
					methods++
				}
			case *ast.SelectorExpr:
				uses(n, exits...)
			case *ast.Ident:
				uses(n, "respond")
			case *ast.AssignStmt:
				for _, to := range n.Lhs {
					uses(to, ".answer")
				}
			}
			return true
		})
	}
	if len(inGate) != len(exits)+1 {
		t.Errorf("gate.go uses only %v: this test looks for the wrong names", inGate)
	}
	if methods > mostMethods {
		t.Errorf("Guest has %d methods, the limit is %d: move a subject into a type of its own", methods, mostMethods)
	}
}

// recorder is a home that records the frames of a guest.
type recorder struct {
	noHome
	calls   []uint32
	cancels int
}

func (h *recorder) Call(_ id.HomePID, _ id.Seq, r homeproxy.Request, _ bool) {
	h.calls = append(h.calls, r.Nr)
}
func (h *recorder) Cancel(id.HomePID, id.Seq) { h.cancels++ }

const owingThread = 100

// owing returns a guest of one thread that owes home a write, as call 1.
func owing(t *testing.T) (*Guest, *recorder) {
	g, home := threadsOf(owingThread, owingThread), &recorder{}
	g.link, g.Den.Keeper.B, g.running = home, make([]byte, stub.SlotsOff), true
	files.Inherit(g.journal(), files.Inherited{Writer: owingThread, Next: []files.Owed{{Nr: abi.SysWrite, FD: 1, Data: []byte("x")}}})
	if err := g.Adopt(); err != nil || !slices.Equal(home.calls, []uint32{abi.SysWrite}) {
		t.Fatalf("calls %v, %v", home.calls, err)
	}
	return g, home
}

func notifOf(nr int32) kern.Notif {
	return kern.Notif{ID: 1, PID: nowhere + owingThread, Nr: nr, Arch: homeproxy.ArchAMD64}
}

// TestSignalBehindWrite: a signal arrives while wait4 waits for an earlier write. It must end that call.
func TestSignalBehindWrite(t *testing.T) {
	const alarm = 14
	g, home := owing(t)
	g.enter(notifOf(abi.SysWait4))
	g.Signal(owingThread, signalOf(alarm, 0), false)
	if len(home.calls) != 1 {
		t.Fatalf("wait4 has overtaken the write: %v", home.calls)
	}
	g.Result(owingThread, 1, homeproxy.Result{Ret: 1})
	if len(home.calls) != 2 || home.cancels == 0 {
		t.Errorf("calls %v, %d cancelled: the signal waits for the end of wait4", home.calls, home.cancels)
	}
}

// TestParkedCallKeepsDeadline: a timed call continues after a stop, and must wait for an earlier write.
func TestParkedCallKeepsDeadline(t *testing.T) {
	const until = 12345
	g, _ := owing(t)
	th, waited := g.threads.of(owingThread), waitedCall{abi.SysEpollWait, -abi.ERestartBlock}
	th.restartBlock, th.until, th.waited = abi.SysEpollWait, until, waited
	g.enter(notifOf(abi.SysRestartSyscall))
	if c := g.calls[owingThread]; c == nil || !c.parked || th.until != until || th.waited != waited {
		t.Errorf("the call is %+v; the thread has the deadline %d, and has waited in %+v", c, th.until, th.waited)
	}
}

// TestSleepStoppedTwice: a move must tell a short sleep in restart_syscall from a futex wait there.
func TestSleepStoppedTwice(t *testing.T) {
	sleep, wait := abi.Regs{RDI: 0x7000}, abi.Regs{RDI: 0x8000, R10: 0x9000}
	for name, c := range map[string]struct {
		regs abi.Regs
		due  uint64
	}{
		"sleep":                     {sleep, abi.SysNanosleep},
		"sleep of an earlier agent": {abi.Regs{RDI: 0x6000, RSI: 0x6010}, abi.SysNanosleep},
		"futex wait after a sleep":  {wait, abi.SysRestartSyscall},
	} {
		g, _ := owing(t)
		g.threads.of(owingThread).shortSleep = sleep.Args()
		g.enter(notifOf(abi.SysRestartSyscall))
		held := &tracer.Thread{TID: nowhere + owingThread, Regs: c.regs}
		held.Regs.OrigRAX, held.Regs.RAX = abi.SysRestartSyscall, ^uint64(abi.ERestartBlock-1)
		if g.restartShortSleeps(held); held.Regs.OrigRAX != c.due {
			t.Errorf("%s: the thread continues with call %d; want %d", name, held.Regs.OrigRAX, c.due)
		}
	}
}

// TestInterruptedThreadIsAnswered: a thread that was sent PTRACE_INTERRUPT stops only after its answer.
// No step may leave its call waiting, because the tracer would wait for ever.
func TestInterruptedThreadIsAnswered(t *testing.T) {
	never := func() { t.Error("work has begun for a call that has its answer") }
	for name, s := range map[string]step{"answer": answer(0), "repeat": repeat, "proceed": proceed, "park": park, "hold": hold(never), "come home": comeHome("")} {
		g := threadsOf(owingThread, owingThread)
		g.homeward, g.threads.of(owingThread).stopping = true, true
		g.takeLocked(&call{tid: owingThread, host: nowhere + owingThread}, s)
		if g.wg.Wait(); len(g.calls) != 0 {
			t.Errorf("%s: the call still waits", name)
		}
	}
}
