package cli

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/control"
	"mosix/node/history"
	"mosix/test/clitest"
)

const (
	oddName   = `<b>"'` + "\x1b[J\n\r\t\u009b\u202e."
	shownName = `<b>"'?[J?????.`
	oddHome   = "home" + oddName
	oddHost   = "host" + oddName
)

// oddAgent has one process whose program, container and nodes have odd names. As PID 1 it runs, and as
// PID 2 it has ended.
type oddAgent struct{ clitest.Agent }

var (
	oddOwner   = uint32(os.Geteuid())
	oddProcess = api.Process{PID: 1, Home: oddHome, Where: oddHost, State: api.ProcessAway, Command: "program" + oddName, Container: "container" + oddName, Copy: &api.Copy{Exists: true}}
	oddMove    = api.Move{PID: 1, Home: oddHome, From: oddHome, To: oddHost, Cause: api.CauseCommand, Result: api.ResultMoved}
)

func (*oddAgent) Gains() api.Gains { return api.Gains{} }

func (*oddAgent) History(pid id.HomePID) (control.History, error) {
	var log history.Log
	p := id.Process{Home: oddHome, PID: pid}
	j := log.Begin(p, oddOwner, "ann", "podman run --name container"+oddName+" program"+oddName)
	j.Where = oddHost
	j.Moved(time.Now(), oddMove)
	if pid == 2 {
		log.End(time.Now(), p, history.Ending{Known: true})
	}
	return control.History{UID: oddOwner, History: log.Latest(pid).History}, nil
}

func (a *oddAgent) EndedJobs(id.HomePID) []control.History {
	h, _ := a.History(2) // it never fails
	h.End.Saved, h.Steps[0].Error = &api.Saved{Dir: "dir" + oddName}, "error"+oddName
	return []control.History{h}
}

func (*oddAgent) Explain(context.Context, control.Asker, id.HomePID, id.Node) (control.Explanation, error) {
	return control.Explanation{UID: oddOwner, Explanation: api.Explanation{Process: oddProcess}}, nil
}

func (*oddAgent) Processes(context.Context, control.Asker, bool) ([]control.Process, error) {
	return []control.Process{{UID: oddOwner, Process: oddProcess}}, nil
}

func (*oddAgent) Moves(context.Context, control.Asker) ([]control.Move, error) {
	return []control.Move{{UID: oddOwner, Move: oddMove}}, nil
}

func (*oddAgent) Events(context.Context, control.Asker, uint64) (api.Events, error) {
	return api.Events{Events: []api.Event{{Seq: 1, Kind: api.EventMove, Summary: history.Move(oddMove), Text: oddProcess.Command + " in " + oddProcess.Container}}}, nil
}

func TestNamesStayText(t *testing.T) {
	t.Parallel()
	socket := clitest.Serve(t, &oddAgent{})
	for command, names := range map[string]string{
		"explain -v 1":           "program home host",
		"explain -v 2":           "program container home host",
		"explain --ended":        "program host",
		"explain --ended podman": "program home dir error",
		"events":                 "home host",
		"events -v":              "program container",
		"moves":                  "home host",
		"ps --wide":              "program container host",
	} {
		code, out, errs := mosixctl(socket, 0, strings.Fields(command)...)
		if code != 0 || strings.ContainsAny(out, "\x1b\r\t\u009b\u202e") {
			t.Errorf("%s: status %d, %q %s", command, code, out, errs)
		}
		for name := range strings.FieldsSeq(names) {
			if !strings.Contains(out, name+shownName) {
				t.Errorf("%s does not show the name of the %s as text: %q", command, name, out)
			}
		}
	}
}
