package doctor

import (
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"mosix/internal/id"
	"mosix/node/api"
)

// TestExamine changes one fact of a healthy pair of nodes. test/usage causes other problems for real.
func TestExamine(t *testing.T) {
	for want, change := range map[string]func(f *Facts, peer *Report){
		``: func(_ *Facts, p *Report) { // a slow answer is not a wrong clock
			p.Answered, p.UnixMS = p.Asked.Add(time.Minute), p.UnixMS+50_000
		},
		`clock true .*b \(by 9s\).*`:                                func(_ *Facts, p *Report) { p.UnixMS -= 9000 },
		`firewall true b cannot connect.*ufw allow 7950:7952/tcp.*`: func(_ *Facts, p *Report) { p.ProbeError = "timeout" },
		`unreachable true b is alive.*: timeout. Open the TCP ports 7950 to 7952 .*# on b.*`: func(f *Facts, p *Report) {
			f.Status.Nodes[1].Address, f.Status.Warnings = "10.0.0.2:7950", []api.Warning{{What: api.WarnUnreachable, Node: "b"}}
			p.Closed, p.Err = "timeout", errors.New("no answer")
		},
		`other-cluster false .*join --replace.*`: func(f *Facts, _ *Report) { f.Status.Warnings = []api.Warning{{What: api.WarnCluster}} },
		`cgroup false .*read-only.*`:             func(f *Facts, _ *Report) { f.Self.CgroupError = "read-only" },
		`version false .*b \(v2\).*`:             func(_ *Facts, p *Report) { p.Version = "v2" },
		`no-answer false .*# on b`:               func(_ *Facts, p *Report) { p.Err = errors.New("old") },
		`closed true .*--node b`:                 func(_ *Facts, p *Report) { p.Full = "limit" },
		`closed false .*--node b`: func(f *Facts, _ *Report) { // the only peer is outside its guest_hours
			f.Status.Nodes[1].TakesNoGuests, f.Status.Nodes[1].OpensUnixMS = true, 1
		},
		`others-stay false .*`:                                func(_ *Facts, p *Report) { p.Policy = "none" },
		`kernel true .*pidfd.*mosixctl check`:                 func(f *Facts, _ *Report) { f.Self.Lacks = []string{"pidfd"} },
		`configuration true .*line 3.*--check.*`:              func(f *Facts, _ *Report) { f.Self.Config.Error = "line 3" },
		`reload false .*move, tags.*agent reload`:             func(f *Facts, _ *Report) { f.Self.Config.Reload = []string{"move", "tags"} },
		`name true .*\nrestart false .*: name.*agent restart`: func(f *Facts, _ *Report) { f.Self.Config.Restart = []string{"name"} },
		`policy true .*`:                                      func(f *Facts, _ *Report) { f.Self.Policy = "none" },
		`held false .*explain 7@a`:                            func(f *Facts, _ *Report) { f.Self.Held = []api.Left{{PID: 7, Home: "a"}} },
		`address true .*`:                                     func(f *Facts, _ *Report) { f.Status.Nodes[0].Address = "127.0.0.1:7950" },
		`owner false .*`:                                      func(f *Facts, _ *Report) { f.Owner.Present = true },
		`name-taken true .*--name NEWNAME`:                    func(f *Facts, _ *Report) { f.Status.Warnings = []api.Warning{{What: api.WarnName}} },
	} {
		now := time.Unix(1e9, 0)
		peer := Report{Health: api.Health{Port: 7950, UnixMS: now.UnixMilli(), Config: &api.ConfigState{}}, Asked: now, Answered: now}
		f := Facts{Self: peer, Firewall: "ufw", Owner: api.OwnerState{Guests: 1},
			Status: api.Status{Nodes: []api.Node{{Name: "a", Self: true, Away: 1}, {Name: "b", State: api.NodeAlive}}}}
		change(&f, &peer)
		f.Peers = map[id.Node]Report{"b": peer}
		got := ""
		for _, x := range Examine(f) {
			got += fmt.Sprintln(x.What, x.Problem, x.Text, x.Type)
		}
		if !regexp.MustCompile(`^` + want + `\n?$`).MatchString(got) {
			t.Errorf("want %s, got:\n%s", want, got)
		}
	}
}
