package node

import (
	"context"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/require"
	"mosix/node/api"
	"mosix/node/home"
	"mosix/node/locks"
)

// TestUsersAndAdministrator checks which rule wins, and that no reason quotes the user's file.
func TestUsersAndAdministrator(t *testing.T) {
	t.Parallel()
	const never, offer = "move = 'never'", "move = 'offer'"
	const all, offered = config.MoveAll, config.MoveOffered
	me, p := uint32(os.Getuid()), id.Process{Home: "n1", PID: id.HomePID(os.Getpid())}
	v := balancer.View{Nodes: []balancer.Node{{Name: "n2"}, {Name: "n3"}}}
	facts := map[id.Node]require.Node{"n2": {Name: "n2"}, "n3": {Name: "n3"}}
	for _, c := range []struct{ move, system, user, commands, stays, barred string }{
		{all, "", "", "", "", ""},
		{all, "", never, "", "a rule of its user", ""},
		{all, offer, never, "offer", "a rule of its user", ""},
		{all, "", "broken", "", "cannot be read", ""},
		{all, "", offer, "stay", "keeps all programs", ""},
		{all, "", "", "stay nostay", "", ""},
		{all, never, offer, "offer", `the rule for "sim"`, ""},
		{all, `require = "name == 'n2'"`, `require = "name == 'n3'"`, "", "", "n2 n3"},
		{all, `require = "name == 'n2'"`, `prefer = "name == 'n3'"`, "", "", "n3"},
		{offered, "", "", "", "only programs that their users offer", ""},
		{offered, "", offer, "", "", ""},
		{offered, offer, "", "", "", ""},
		{offered, "", "", "stay offer", "", ""},
		{offered, "", "", "offer stay nostay", "", ""},
		{offered, "", "", "offer nooffer", "only programs that their users offer", ""},
		{offered, never, offer, "offer", `the rule for "sim"`, ""},
	} {
		dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
		n := &Node{name: "n1", conf: config.Config{Move: c.move, Rules: filepath.Join(dir, "rules.toml")}, log: log, home: &home.Home{}, locks: locks.Open(filepath.Join(dir, "locks"), log)}
		if err := os.WriteFile(n.conf.Rules, []byte("[[rule]]\ncommand = 'sim'\n"+c.system), 0o600); err != nil {
			t.Fatal(err)
		}
		n.userFiles = userFiles{valid: time.Hour, byUID: map[uint32]*cachedFile{}, changed: func(uint32, userFile, userFile) {}, read: func(uint32, userFile) (f userFile) {
			f.list, f.err = parseUserRules([]byte("[[rule]]\ncommand = 's?m'\n" + c.user))
			return f
		}}
		n.awaitUser(context.Background(), p, time.Hour)
		n.choices.open(dir)
		for op := range strings.FieldsSeq(c.commands) {
			if err := n.choices.apply(me, op); err != nil {
				t.Fatal(err)
			}
		}
		if err := n.choices.apply(me+1, api.OpStay); err != nil {
			t.Fatal(err)
		}
		n.choices.open(dir) // as after a restart
		out, stays := n.barredBy(facts, &v, p, "", func() command { return command{comm: "sim"} })
		if !strings.Contains(stays, c.stays) || c.stays == "" && stays != "" || !slices.Equal(slices.Sorted(maps.Keys(out)), nodesOf(c.barred)) {
			t.Errorf("%+v: stays %q, barred from %v", c, stays, out)
		}
		if said := stays + out["n2"]; strings.Contains(said, "s?m") || strings.Contains(said, "broken") || strings.Contains(said, "'n3'") {
			t.Errorf("%+v: all users can read %q", c, said)
		}
	}
}

func nodesOf(words string) (all []id.Node) {
	for w := range strings.FieldsSeq(words) {
		all = append(all, id.Node(w))
	}
	return all
}
