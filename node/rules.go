package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"
	"sync"
	"time"

	"mosix/internal/config"
	"mosix/internal/require"
	"mosix/node/api"
)

// rules are the administrator's rules for processes, by command name.
type rules struct {
	mu     sync.Mutex
	list   []rule
	read   time.Time // when the file was last checked
	stamp  time.Time // modification time of the file when it was parsed
	wrong  error     // error from parsing that version of the file
	failed string    // why the file cannot be read
	usable bool      // the file could be read at least once
}

// rule is one rule of the rules file. The first rule that matches a command applies.
type rule struct {
	Command string `toml:"command"` // name as in ps -o comm; * and ? are wildcards
	Move    string `toml:"move"`    // "never" or ""
	Require string `toml:"require"` // condition that a target node must meet
	Prefer  string `toml:"prefer"`  // if any node meets it, only such nodes are targets
	Most    int    `toml:"most"`    // maximum matching processes away at once; 0: no limit

	require, prefer *require.Expr
}

const rulesAge = time.Second // how often the file is checked

// parseRules parses a file of rules. If one rule is wrong, it returns none.
func parseRules(b []byte) ([]rule, error) {
	text := config.Text(b)
	var f struct {
		Rule []rule `toml:"rule"`
	}
	if err := config.Decode(b, &f); err != nil {
		return nil, err
	}
	for i := range f.Rule {
		r := &f.Rule[i]
		fail := func(what string, err error) error {
			return fmt.Errorf("%srule %d (%q): %s: %w", config.Line(text, "rule", i), i+1, r.Command, what, err)
		}
		if _, err := path.Match(r.Command, ""); err != nil || r.Command == "" {
			return nil, fail("command", errors.New("want the name of a command, in which * and ? stand for anything"))
		}
		if r.Move != "" && r.Move != "never" {
			return nil, fail("move", fmt.Errorf("%q is not valid: want never, or leave the line out", r.Move))
		}
		if r.Most < 0 {
			return nil, fail("most", errors.New("want 0 or more"))
		}
		var err error
		if r.Require != "" {
			if r.require, err = require.Parse(r.Require); err != nil {
				return nil, fail("require", err)
			}
		}
		if r.Prefer != "" {
			if r.prefer, err = require.Parse(r.Prefer); err != nil {
				return nil, fail("prefer", err)
			}
		}
	}
	return f.Rule, nil
}

// CheckRules reads a file of rules as the agent does, and returns how many there are.
func CheckRules(file string) (int, error) {
	var r rules // not shared: no lock is necessary
	if err := r.loadLocked(file); err != nil {
		return 0, fmt.Errorf("read rules %s: %w", file, err)
	}
	return len(r.list), nil
}

// ruleFor returns the rule for a command, or nil. It reloads the rules file if the file has
// changed. If the file cannot be read, the previous rules stay in force. If no read has ever
// succeeded, it returns the error as text, and the balancer must not move this node's processes.
func (n *Node) ruleFor(command string) (found *rule, why string) {
	r := &n.rules
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.read) > rulesAge {
		r.read = time.Now()
		err := r.loadLocked(n.conf.Rules)
		switch {
		case err == nil:
			r.failed, r.usable = "", true
		case err.Error() != r.failed:
			r.failed = err.Error()
			then := r.thenLocked()
			n.log.Error("cannot read the rules for commands: "+then, "file", n.conf.Rules, "err", err)
			n.event(api.Event{Kind: api.EventDecision, Text: fmt.Sprintf("%s cannot be read: %v; %s", n.conf.Rules, err, then)})
		}
	}
	if !r.usable {
		return nil, fmt.Sprintf("the rules for commands cannot be read: %s: %s", n.conf.Rules, r.failed)
	}
	for i := range r.list {
		if ok, _ := path.Match(r.list[i].Command, command); ok {
			return &r.list[i], ""
		}
	}
	return nil, ""
}

// thenLocked says which rules apply while the file cannot be read.
func (r *rules) thenLocked() string {
	if r.usable {
		return "the previous rules stay in force"
	}
	return "the balancer leaves all processes of this node where they are"
}

// warnings returns a warning if the file cannot be read.
func (r *rules) warnings(file string) []api.Warning {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed == "" {
		return nil
	}
	return []api.Warning{{What: api.WarnRules, Text: fmt.Sprintf("%s cannot be read: %s; %s.", file, r.failed, r.thenLocked())}}
}

func (r *rules) loadLocked(file string) error {
	st, err := os.Stat(file)
	if file == "" || errors.Is(err, fs.ErrNotExist) {
		r.list, r.stamp, r.wrong = nil, time.Time{}, nil
		return nil
	}
	if err != nil {
		return err
	}
	if st.ModTime().Equal(r.stamp) {
		return r.wrong
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	list, err := parseRules(b)
	if err == nil {
		r.list = list
	}
	r.stamp, r.wrong = st.ModTime(), err
	return err
}

// fits reports whether the rule matches a command.
func (r *rule) fits(command string) bool {
	ok, _ := path.Match(r.Command, strings.TrimSpace(command))
	return ok
}
