package rules

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"mosix/balancer"
	"mosix/balancer/leave"
	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/require"
	"mosix/node/api"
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
		{all, never + "\n" + `require = "name == 'n2'"`, "", "", `the rule for "sim"`, "n3"}, // for run --select
		{offered, "", "", "", "only programs that their users offer", ""},
		{offered, "", offer, "", "", ""},
		{offered, offer, "", "", "", ""},
		{offered, "", "", "stay offer", "", ""},
		{offered, "", "", "offer stay nostay", "", ""},
		{offered, "", "", "offer nooffer", "only programs that their users offer", ""},
		{offered, never, offer, "offer", `the rule for "sim"`, ""},
	} {
		file := filepath.Join(t.TempDir(), "rules.toml")
		b := bookOf(t, config.Config{Move: c.move, Rules: file})
		if err := os.WriteFile(file, []byte("[[rule]]\ncommand = 'sim'\n"+c.system), 0o600); err != nil {
			t.Fatal(err)
		}
		b.userFiles = userFiles{valid: time.Hour, byUID: map[uint32]*cachedFile{}, changed: func(uint32, userFile, userFile) {}, read: func(uint32, userFile) (f userFile) {
			f.list, f.err = parseUserRules([]byte("[[rule]]\ncommand = 's?m'\n" + c.user))
			return f
		}}
		b.Await(context.Background(), p, time.Hour)
		for op := range strings.FieldsSeq(c.commands) {
			if err := b.choices.apply(me, op); err != nil {
				t.Fatal(err)
			}
		}
		if err := b.choices.apply(me+1, api.OpStay); err != nil {
			t.Fatal(err)
		}
		b.choices.open(b.o.Config().StateDir) // as after a restart
		r := b.ForPlanned(p, "/bin/sim", nil)
		admin, user := r.Facts(nil)
		stays := leave.MayLeave(leave.Facts{Admin: admin, User: user}).Why()
		out := r.Barred(v.Nodes, "", func() map[id.Node]require.Node { return facts })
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

func TestWhichProtectionWins(t *testing.T) {
	t.Parallel()
	st, err := procfs.Default.Stat(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	p := id.Process{Home: "n1", PID: id.HomePID(st.PID), Start: st.Start}
	for _, c := range []struct{ admin, flag, user, key, want config.Protect }{
		{"", "", "", "strict", "strict"},
		{"", "", "off", "on", "off"},
		{"", "off", "", "strict", "off"},
		{"", "strict", "off", "on", "strict"},
		{"on", "off", "off", "off", "on"},
	} {
		b := bookOf(t, config.Config{Protect: c.key})
		if err := b.o.Locks.Protect(p, c.flag); err != nil {
			t.Fatal(err)
		}
		r := Ruling{book: b, process: p, admin: []rule{{Protect: c.admin}}, user: []rule{{Protect: c.user}}}
		if r.MayUnprotect() != (c.admin == "" && c.want != "off") {
			t.Errorf("%+v: MayUnprotect is %t", c, r.MayUnprotect())
		}
		got := r.Protect()
		if got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
