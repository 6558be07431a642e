package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// interruptPatience is how long an interrupted migrate waits for the end of the move.
const interruptPatience = 5 * time.Second

// interrupted reports where the process is after Ctrl-C. The agent cancels the move when mosixctl
// disconnects, unless Commit was already sent.
func (a *app) interrupted(pid id.HomePID, home id.Node, to string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*interruptPatience)
	defer cancel()
	for began := time.Now(); ; {
		time.Sleep(200 * time.Millisecond)
		e, err := a.explanation(ctx, id.Process{PID: pid, Home: home})
		p := e.Process
		name := id.Process{Home: p.Home, PID: pid}
		switch {
		case err != nil:
			return fmt.Errorf("interrupted: process %d may still move; see mosixctl moves", pid)
		case p.State == api.ProcessMoving && time.Since(began) < interruptPatience:
			continue
		case p.State == api.ProcessMoving:
			return fmt.Errorf("interrupted: %s is still moving to %s; see mosixctl moves for the result", name, to)
		case strings.EqualFold(string(p.Where), to), to == api.ToHome && p.Where == p.Home:
			return fmt.Errorf("interrupted too late: %s has moved to %s", name, p.Where)
		}
		return fmt.Errorf("interrupted: the move was cancelled; %s runs on %s", name, p.Where)
	}
}
