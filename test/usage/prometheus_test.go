package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/lab"
	"mosix/test/cluster"
	"mosix/test/wait"
)

// startPrometheus runs Prometheus with the files in dashboards, but with shorter times. It returns a
// function that waits until a query returns want: "NODE=VALUE" for each series, in order.
func startPrometheus(u login) func(query, want string) {
	t := u.t
	u.write("rules.yml", regexp.MustCompile(`for: \w+`).ReplaceAllString(readSource(t, "dashboards/rules.yml"), "for: 1s"))
	u.write("prometheus.yml", strings.NewReplacer("15s", "1s", `"n`, `"10.77.0.`).Replace(readSource(t, "dashboards/prometheus.yml")))
	u.background("prometheus --config.file=prometheus.yml --storage.tsdb.path=data --web.listen-address=127.0.0.1:9090")
	client := &http.Client{Timeout: patience, Transport: &http.Transport{DialContext: func(_ context.Context, network, addr string) (net.Conn, error) {
		return inNetwork(u.c, u.node, func() (net.Conn, error) { return net.Dial(network, addr) })
	}}}
	t.Cleanup(client.CloseIdleConnections)
	return func(query, want string) {
		t.Helper()
		wait.Match(t, `\nreturns `+want+`$`, func() string {
			resp, err := client.PostForm("http://127.0.0.1:9090/api/v1/query", url.Values{"query": {query}})
			if err != nil {
				return err.Error()
			}
			defer resp.Body.Close()
			var answer struct {
				Error string
				Data  struct {
					Result []struct {
						Metric map[string]string
						Value  [2]any
					}
				}
			}
			if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Error != "" {
				return fmt.Sprint(query, answer.Error, err)
			}
			var series []string
			for _, r := range answer.Data.Result {
				series = append(series, fmt.Sprint(r.Metric["node"], "=", r.Value[1]))
			}
			slices.Sort(series)
			return query + "\nreturns " + strings.Join(series, " ")
		})
	}
}

func TestPrometheus(t *testing.T) {
	cluster.Parallel(t)
	need(t, "prometheus", "perl")
	// MosixGuestsLost needs a process without a copy, and MosixTakeover one with a copy.
	// The CPU quota keeps two endless loops from slowing other tests.
	c := cluster.Start(t, lab.Options{Name: "prometheus", Nodes: 3, CPUs: []float64{0.1, 0.1, 0}, Configure: func(node id.Node, c *config.Config) {
		c.Metrics, c.Lease, c.Protect = ":9464", config.Duration(25*time.Second), config.ProtectOff
		if node == "n3" {
			c.Protect = config.ProtectOn
		}
	}})
	c.ExpectErrors("its host was lost")
	u := userOn(t, c, "n1")
	expect := startPrometheus(u.on("n3"))
	expect(`sum(mosix_moves_total) and count(mosix_node_info) == 3`, `=0`)
	expect(`ALERTS`, ``)

	// Everything that the dashboard shows happens once.
	u.background(`nice perl -e '1 while 1'`)
	pid := u.background(`perl -e '$SIG{USR1} = sub { syscall 101, -1, 0 }; mkdir "catches"; select undef, undef, undef, 0.2 while getppid'`)
	u.await("ls", "catches")
	u.run("mosixctl migrate " + pid + " n2; kill -USR1 " + pid) // ptrace brings it home
	expect(`sum(mosix_come_homes_total{call="ptrace"})`, `=1`)
	u.await("mosixctl migrate "+pid+" n2", "moved")
	u.on("n2").root().run("mosixctl owner here; mosixctl block; mosixctl stay")
	expect(`sum(mosix_moves_total{result="moved",direction=~"out|home"})`, `=4`)
	u.expect("mosixctl migrate "+pid+" n2", 3, "blocked")
	expect(`sum(mosix_blocked + mosix_stays + mosix_owner_present)`, `=3`)
	u.on("n2").root().run("mosixctl owner gone; mosixctl unblock")
	u.run("mosixctl migrate " + pid + " n2")
	u.root().await("cat /proc/"+pid+"/syscall", fmt.Sprintf(`^%d `, syscall.SYS_PSELECT6)) // n2 has connected, so it can be lost
	guarded := u.on("n3").background(`nice perl -e '$SIG{USR1} = sub { kill 0, $$ }; mkdir "handles"; 1 while 1'`)
	u.on("n3").await("ls", "handles")
	u.on("n3").run("mosixctl migrate " + guarded + " n1; kill -USR1 " + guarded) // its kill forces a copy
	expect(`sum(mosix_away)`, `=2`)
	expect(`ALERTS`, ``)

	fires := func(alert, node string) {
		t.Helper()
		expect(fmt.Sprintf(`max_over_time(ALERTS{alertstate="firing",alertname=%q,node=%q}[1h])`, alert, node), node+`=1`)
	}
	authority, err := identity.LoadAuthority(c.AuthorityDir())
	check(t, err)
	check(t, authority.Admit(c.StateDir("n3"), "n3", 24*time.Hour))
	check(t, c.Link("n1", "n2", true))
	u.on("n2").root().run("mosixctl owner here")
	fires("MosixCertificateEnds", "n3")
	fires("MosixOwnerDisturbed", "n2")
	fires("MosixHostSilent", "n1")
	fires("MosixGuestsLost", "n1")
	check(t, c.Link("n1", "n3", true))
	check(t, c.Link("n2", "n3", true))
	fires("MosixNodeAlone", "n3")
	fires("MosixTakeover", "n3")
	fires("MosixAgentDown", "10.77.0.1") // Prometheus runs on n3, which is cut off
	rules := readSource(t, "dashboards/rules.yml")
	expect(`count(count by (alertname) (max_over_time(ALERTS[1h])))`, fmt.Sprint("=", strings.Count(rules, "- alert:")))

	for _, m := range regexp.MustCompile(`record: (\S+)`).FindAllStringSubmatch(rules, -1) {
		expect(`max by (node) (max_over_time(`+m[1]+`{node="n1"}[1h])) > bool 0`, `n1=1`)
	}
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	check(t, json.Unmarshal([]byte(readSource(t, "dashboards/mosix.json")), &dashboard))
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			want := `=1`
			if strings.Contains(q.Expr, `"suspect"`) || strings.Contains(q.Expr, "mosix_locked") {
				want = `=[01]` // these states can begin and end between two scrapes
			}
			if strings.Contains(q.Expr, "mosix_home_") {
				want = `=[01]` // this lab does not fill its link
			}
			if strings.Contains(q.Expr, "mosix_saved_seconds") {
				q.Expr = "abs(" + q.Expr + ")" // a loss is negative
			}
			query := strings.NewReplacer("$instance", ".*", "$__rate_interval", "1m", "$__range", "5m").Replace(q.Expr)
			expect(`max(max_over_time((`+query+`)[15m:1s])) > bool 0`, want)
		}
	}
}
