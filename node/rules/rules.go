package rules

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"mosix/internal/config"
	"mosix/internal/require"
	"mosix/node/api"
)

// adminFile has the administrator's rules for processes, by command name.
type adminFile struct {
	mu     sync.Mutex
	list   []rule
	read   time.Time // when the file was last checked
	text   string    // content of the file when it was parsed
	empty  time.Time // since when the file is empty or missing, if text is not
	wrong  error     // error from parsing that version of the file
	failed string    // why the file cannot be read
	usable bool      // the file could be read at least once
}

// rule is one rule of the rules file. See choose for which rule applies.
type rule struct {
	Command string `toml:"command"` // name or path of a program or script; * and ? are wildcards
	Move    string `toml:"move"`    // moveNever, moveOffer or ""
	Require string `toml:"require"` // condition that a target node must meet
	Prefer  string `toml:"prefer"`  // if any node meets it, only such nodes are targets
	Most    int    `toml:"most"`    // maximum matching processes away at once; 0: no limit

	// Container and Unit confine the rule to the processes in them. With one of them, Command may be missing.
	Container string `toml:"container"`
	Unit      string `toml:"unit"`

	Protect config.Protect `toml:"protect"` // "": as the configuration says

	require, prefer *require.Expr
	resolved        string   // Command without symbolic links, if it is an absolute path
	warning         string   // why the rule can never apply
	doubts          []string // probable mistakes in its command and conditions
}

// Values of rule.Move.
const (
	moveNever = "never"
	moveOffer = "offer" // the balancer may move it, also with config.MoveOffered
)

const (
	rulesAge = time.Second // how often the file is checked
	// savingTime is how long a file with rules must be empty or missing before the rules end. It is
	// in that state while an editor saves it.
	savingTime = 2 * time.Second
)

// parseRules parses a file of rules. If one rule is wrong, it returns none.
func parseRules(b []byte) ([]rule, error) { return parseSomeRules(b, math.MaxInt) }

// parseSomeRules is like parseRules, and refuses a file with more than most rules.
func parseSomeRules(b []byte, most int) ([]rule, error) {
	text := config.Text(b)
	var f struct {
		Rule []rule `toml:"rule"`
	}
	if err := config.Decode(b, &f, `"Rules for commands" in docs/usage.md`); err != nil {
		return nil, err
	}
	if len(f.Rule) > most {
		return nil, fmt.Errorf("it has %d rules: want at most %d", len(f.Rule), most)
	}
	for i := range f.Rule {
		r := &f.Rule[i]
		line := sync.OnceValue(func() string { return config.Line(text, "rule", i) })
		fail := func(what string, err error) error {
			return fmt.Errorf("%srule %d (%q): %s: %w", line(), i+1, r.Command, what, err)
		}
		for key, pattern := range map[string]string{"container": r.Container, "unit": r.Unit} {
			if _, err := path.Match(pattern, ""); err != nil {
				return nil, fail(key, errors.New("want a name, in which * and ? stand for anything"))
			} else if pattern != "" {
				r.Command = cmp.Or(r.Command, "*")
			}
		}
		if _, err := path.Match(r.Command, ""); err != nil || r.Command == "" {
			return nil, fail("command", errors.New("want the name of a command, in which * and ? stand for anything"))
		}
		if r.Move != "" && r.Move != moveNever && r.Move != moveOffer {
			return nil, fail("move", fmt.Errorf("%q is not valid: want never or offer, or leave the line out", r.Move))
		}
		if r.Protect != "" && !r.Protect.Valid() {
			return nil, fail("protect", fmt.Errorf("%q is not valid: want on, strict or off, or leave the line out", r.Protect))
		}
		if r.Most < 0 {
			return nil, fail("most", errors.New("want 0 or more"))
		}
		if why := whyUnmatched(f.Rule, i); why != "" {
			r.warning = fail("can never match", errors.New(why)).Error()
		} else if doubt := doubtAbout(r.Command); doubt != "" {
			r.doubts = append(r.doubts, fail("command", errors.New(doubt)).Error())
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
		for k, e := range []*require.Expr{r.require, r.prefer} {
			if e == nil {
				continue
			}
			for _, doubt := range e.Doubts() {
				r.doubts = append(r.doubts, fail([]string{"require", "prefer"}[k], errors.New(doubt)).Error())
			}
		}
	}
	return f.Rule, nil
}

// Check reads a file of rules as the agent does, and returns how many there are. It warns of
// each rule that can never match, and of probable mistakes.
func Check(file string) (count int, warnings []string, err error) {
	var r adminFile // not shared: no lock is necessary
	if err := r.loadLocked(file); err != nil {
		return 0, nil, fmt.Errorf("read rules %s: %w", file, err)
	}
	return len(r.list), warningsOf(r.list), nil
}

// adminRules returns the administrator's rules for a command, as choose does. It reloads their file
// if that has changed. If the file cannot be read, the previous rules stay in force. If no read has
// ever succeeded, why names the file and the error. names is called only if there are rules, and may be nil.
func (b *Book) adminRules(names func() command) (found []rule, why string) {
	r, file := &b.admin, b.o.Config().Rules
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.read) > rulesAge {
		r.read = time.Now()
		before := r.text
		err := r.loadLocked(file)
		switch {
		case err == nil:
			r.failed, r.usable = "", true
			for _, w := range warningsOf(r.list) {
				if r.text != before {
					b.o.Log.Warn("a rule for commands is doubtful", "file", file, "why", w)
				}
			}
		case err.Error() != r.failed:
			r.failed = err.Error()
			then := r.thenLocked()
			b.o.Log.Error("cannot read the rules for commands: "+then, "file", file, "err", err)
			b.o.Event(api.Event{Kind: api.EventDecision, Text: fmt.Sprintf("%s cannot be read: %v; %s", file, err, then)})
		}
	}
	if !r.usable {
		return nil, file + ": " + r.failed
	}
	if len(r.list) > 0 && names != nil {
		found = choose(r.list, names())
	}
	return found, ""
}

// thenLocked says which rules apply while the file cannot be read.
func (r *adminFile) thenLocked() string {
	if r.usable {
		return "the previous rules stay in force"
	}
	return "the balancer leaves all processes of this node where they are"
}

// Warnings reloads the administrator's file, and returns a warning if it cannot be read.
func (b *Book) Warnings() []api.Warning {
	b.adminRules(nil)
	r := &b.admin
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failed == "" {
		return nil
	}
	return []api.Warning{{What: api.WarnRules, Text: fmt.Sprintf("%s cannot be read: %s; %s.", b.o.Config().Rules, r.failed, r.thenLocked())}}
}

// loadLocked reads the file. It compares the content, because cp -p and rsync keep an old mtime.
func (r *adminFile) loadLocked(file string) error {
	b, err := config.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(b) > 0 || r.text == "" {
		r.empty = time.Time{}
	} else if r.empty = cmp.Or(r.empty, time.Now()); time.Since(r.empty) < savingTime {
		return r.wrong
	}
	if string(b) != r.text {
		var list []rule
		if list, r.wrong = parseRules(b); r.wrong == nil {
			r.list = list
		}
		r.text = string(b)
	}
	for i := range r.list {
		r.list[i].resolve()
	}
	return r.wrong
}

// resolve follows the symbolic links in the rule's path, or else in its directory.
func (r *rule) resolve() {
	if r.resolved = ""; !path.IsAbs(r.Command) {
		return
	}
	if file, err := filepath.EvalSymlinks(r.Command); err == nil {
		r.resolved = file
	} else if dir, err := filepath.EvalSymlinks(path.Dir(r.Command)); err == nil {
		r.resolved = path.Join(dir, path.Base(r.Command))
	}
}

// warningsOf returns a warning for each rule that can never apply, and for each probable mistake.
func warningsOf(list []rule) (all []string) {
	for _, x := range list {
		if x.warning != "" {
			all = append(all, x.warning)
		}
		all = append(all, x.doubts...)
	}
	return all
}

// matches reports whether the rule matches a command by any of its names.
func (r *rule) matches(c command) bool {
	// A process shows its program's path without symbolic links, and the link's name as its own name.
	linked := matchPath(r.resolved, c.exe) || slices.ContainsFunc(c.paths, func(p string) bool { return matchPath(r.resolved, p) })
	return r.matchesComm(c) || r.covers(c) && slices.ContainsFunc(c.paths, func(p string) bool {
		return matchPath(r.Command, p) || linked && matchPath(path.Base(r.Command), p)
	})
}

func (r *rule) matchesComm(c command) bool {
	ok, _ := path.Match(r.Command, c.comm)
	return ok && r.covers(c)
}

// covers reports whether the command runs in the container and the unit of the rule, if it names any.
func (r *rule) covers(c command) bool {
	return (r.Container == "" || matchPath(r.Container, c.container)) &&
		(r.Unit == "" || matchPath(r.Unit, c.unit) || matchPath(r.Unit+".service", c.unit))
}

// choose returns the rules for a command. The first rule that matches the kernel's name has precedence.
// If an earlier rule matches the long form of that name or the script, it comes second. It adds only
// the keys that the other rule lacks.
func choose(list []rule, c command) (found []rule) {
	short := slices.IndexFunc(list, func(r rule) bool { return r.matchesComm(c) })
	if short >= 0 {
		found = append(found, list[short])
		c.paths = slices.DeleteFunc(slices.Clone(c.paths), func(p string) bool { return CommOf(p) != c.comm && path.Base(p) != path.Base(c.script) })
	}
	if i := slices.IndexFunc(list, func(r rule) bool { return r.matches(c) }); i != short {
		found = append(found, list[i])
	}
	return found
}

// setting returns the first of the rules for which has is true, or an empty rule.
func setting(found []rule, has func(rule) bool) rule {
	if i := slices.IndexFunc(found, has); i >= 0 {
		return found[i]
	}
	return rule{}
}
