package daemon

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mosix/balancer"
	"mosix/internal/config"
)

// TestCheck: mosixd --check needs no privilege, starts nothing, and finds what would stop or mislead the agent.
func TestCheck(t *testing.T) {
	for name, c := range map[string]struct{ conf, rules, out, fails string }{
		"right":           {"port = 7950", "[[rule]]\ncommand = 'a'\nmove = 'never'", "rules.toml: valid, 1 rule\n", ""},
		"without rules":   {"port = 7950", "", "rules for commands: none\n", ""},
		"never matches":   {"", "[[rule]]\ncommand = 'a/'", "can never match: a path must not end with /, or contain //, ./ or ../\nrules.toml: valid, 1 rule\n", ""},
		"typo":            {"", "[[rule]]\ncommand = 'a'\nrequire = 'cpu >= 4'", "did you mean cpus?\nrules.toml: valid, 1 rule\n", ""},
		"bytes":           {"", "[[rule]]\ncommand = 'a'\nprefer = 'mem >= 8'", "prefer: mem is compared with 8 bytes; add a unit, such as 8MiB or 8GiB\nrules.toml: valid, 1 rule\n", ""},
		"decimal comma":   {"cpus = 1,5", "", "", "line 1: a comma follows the value"},
		"unknown move":    {"move = 'none'", "", "", "want all or offered"},
		"wrong value":     {"port = 'ssh'", "", "", "line 1: port: want a whole number"},
		"unknown policy":  {"policy = 'best'", "", "", `policy "best" is not known`},
		"a rule is wrong": {"", "[[rule]]\ncommand = 'a'\nmove = 'always'", "", `rule 1 ("a"): move`},
	} {
		dir := t.TempDir()
		conf, rules := filepath.Join(dir, "mosixd.toml"), filepath.Join(dir, "rules.toml")
		if err := os.WriteFile(conf, []byte(c.conf+"\nrules = '"+rules+"'\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if c.rules != "" {
			if err := os.WriteFile(rules, []byte(c.rules), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		var out bytes.Buffer
		d := Command()
		d.SetOut(&out)
		d.SetArgs([]string{"--check", "--config", conf})
		err := d.Execute()
		if c.fails == "" && (err != nil || !strings.HasSuffix(strings.ReplaceAll(out.String(), dir+"/", ""), c.out)) || c.fails != "" && (err == nil || !strings.Contains(err.Error(), c.fails)) {
			t.Errorf("%s: %q, %v", name, out.String(), err)
		}
	}
}

// Package config cannot import balancer, so it has its own list.
func TestConfigKnowsThePolicies(t *testing.T) {
	if !slices.Equal(config.Policies, balancer.Names()) {
		t.Errorf("config.Policies is %q, want %q", config.Policies, balancer.Names())
	}
}
