package wide

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"

	"mosix/migrator/eligible"
	"mosix/node/api"
	"mosix/node/control"
)

// agentPatience limits each round of questions to the agent.
const agentPatience = 5 * time.Second

// Count returns how many workers the user can keep busy now.
func Count(ctx context.Context, agent *control.Client) api.Workers {
	ctx, cancel := context.WithTimeout(ctx, agentPatience)
	defer cancel()
	st, err := agent.Status(ctx)
	if err != nil {
		return api.Workers{Workers: runtime.NumCPU(), Local: runtime.NumCPU(), Warning: onlyHere(err.Error())}
	}
	home := st.Self()
	local := max(home.FreeBeside(0), 1)
	why := whyAtHome(ctx, agent, home)
	if why != "" {
		return api.Workers{Workers: local, Local: local, Warning: onlyHere(why)}
	}
	free := home.FreeBeside(home.Runnable()) + st.FreeElsewhere(eligible.StartsPortable(os.Environ()))
	return api.Workers{Workers: max(free, 1), Local: local}
}

func onlyHere(why string) string { return fmt.Sprint("only this machine counts: ", why) }

// whyAtHome returns why the balancer moves no program of the user, or "".
func whyAtHome(ctx context.Context, agent *control.Client, home api.Node) string {
	rules, _ := agent.UserRules(ctx, api.RulesRequest{Op: api.OpShow}) // without an answer, no rule is assumed
	health, _ := agent.Health(ctx, "")                                 // without an answer, the default policy is assumed
	switch {
	case os.Geteuid() == 0:
		return "programs of root stay at home; run this as an ordinary user"
	case health.Policy == "none":
		return `its configuration has policy = "none"`
	case home.Stay:
		return "all its programs stay at home, until sudo mosixctl nostay"
	case rules.Stay:
		return "your programs stay at home, until mosixctl nostay"
	case rules.Error != "":
		return "your rules cannot be read; mosixctl rules says why"
	}
	return ""
}

// survey is what the agent has said. It is empty if the agent does not answer.
type survey struct {
	status  api.Status
	away    map[int]api.Process // processes of this home on other nodes, by PID
	leaving int                 // processes on their way from home
}

func askAgent(ctx context.Context, agent *control.Client) survey {
	ctx, cancel := context.WithTimeout(ctx, agentPatience)
	defer cancel()
	st, err := agent.Status(ctx)
	if err != nil {
		return survey{}
	}
	ps, err := agent.Processes(ctx, false)
	if err != nil {
		return survey{}
	}
	s := survey{status: st, away: map[int]api.Process{}}
	for _, p := range ps.Processes {
		switch {
		case p.Guest:
		case p.Where != p.Home:
			s.away[int(p.PID)] = p
		case p.State == api.ProcessMoving:
			s.leaving++
		}
	}
	return s
}
