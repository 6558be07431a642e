package conformance

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
)

// Mutation breaks a row of the system-call table, and names a case that must then fail.
type Mutation struct {
	Row    string
	Change string // Go code in package homeproxy that breaks the row r
	Case   string
}

// Mutations returns all mutations. The comments say what goes wrong.
func Mutations() []Mutation {
	return []Mutation{
		{"getpgrp", "r.Class = Guest", "tree/parent_group_and_session_are_constant"},                      // returns the host's process group
		{"uname", "r.Class = Guest", "identity/node_name_is_home_s"},                                      // returns the host's name
		{"openat", "r.Class = Guest", "files/open_flags"},                                                 // opens the host's files
		{"read", "r.Args[1].Kind = DataIn", "files/read_and_write_keep_an_offset"},                        // the data that was read stays at home
		{"pread64", "r.Args[3] = Arg{}", "files/read_and_write_keep_an_offset"},                           // always reads from the beginning
		{"pipe2", "r.Args[0].Size = 4", "channels/pipe_that_does_not_wait"},                               // returns one descriptor of two
		{"poll", "r.Args[0].Kind = InArr", "channels/poll_tells_all_events"},                              // the events stay at home
		{"epoll_ctl", "r.Args[3].Size = 8", "channels/epoll_by_level"},                                    // cuts the program's data in half
		{"umask", "r.Class = Guest", "files/mode_follows_umask"},                                          // applies to files of the host
		{"recvfrom", "r.Args[4].Kind, r.Args[5].Kind = None, None", "sockets/udp_sends_and_receives"},     // loses the sender
		{"fcntl", `mutant(r, "F_GETLK").Args = []Arg{rd("lock", 32)}`, "files/record_locks_of_a_process"}, // the lock that was found stays at home
		{"ioctl", `mutant(r, "TIOCGWINSZ").Args = []Arg{wr("arg", 4)}`, "terminals/terminal_has_a_size"},  // returns half of the window size
	}
}

// mutationEnv is an environment variable that tells an agent from BuildMutant which row to break.
// Other agents ignore it.
const mutationEnv = "CONFORMANCE_MUTATION"

// BuildMutant builds an agent into dir that can break each row of Mutations. The sources do not
// change.
func BuildMutant(ctx context.Context, dir string) (string, error) {
	root, err := cluster.ModuleRoot()
	if err != nil {
		return "", err
	}
	source := filepath.Join(root, "homeproxy", "table_amd64.go")
	b, err := os.ReadFile(source)
	if err != nil {
		return "", err
	}
	var cases strings.Builder
	for _, m := range Mutations() {
		fmt.Fprintf(&cases, "\t\tcase %q:\n\t\t\t%s\n", m.Row, m.Change)
	}
	text := string(b)
	for _, change := range [][2]string{
		{"package homeproxy\n", "package homeproxy\n\nimport \"os\"\n"},
		{"\treturn rows\n}\n", "\tfor i := range rows {\n\t\tr := &rows[i]\n\t\tif r.Name != os.Getenv(\"" + mutationEnv + "\") {\n\t\t\tcontinue\n\t\t}\n\t\tswitch r.Name {\n" +
			cases.String() + "\t\t}\n\t}\n\treturn rows\n}\n\n" +
			"func mutant(r *Row, name string) *Sub {\n\tfor i := range r.Subs {\n\t\tif r.Subs[i].Name == name {\n\t\t\treturn &r.Subs[i]\n\t\t}\n\t}\n\tpanic(name)\n}\n"},
	} {
		if strings.Count(text, change[0]) != 1 {
			return "", fmt.Errorf("%s does not contain %q exactly once: adapt the mutations", source, change[0])
		}
		text = strings.Replace(text, change[0], change[1], 1)
	}
	mutant, overlay, agent := filepath.Join(dir, "table.go.mutant"), filepath.Join(dir, "overlay.json"), filepath.Join(dir, "mosixd")
	plan, err := json.Marshal(map[string]map[string]string{"Replace": {source: mutant}})
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.WriteFile(mutant, []byte(text), 0o600), os.WriteFile(overlay, plan, 0o600)); err != nil {
		return "", err
	}
	c := exec.CommandContext(ctx, "go", "build", "-overlay", overlay, "-o", agent, "./cmd/mosixd")
	c.Dir = root
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build an agent with broken rows: %w\n%s", err, out)
	}
	return agent, nil
}

// Notice runs the case of a mutation away from home, with agents that break its row, and returns
// the failures. If row is empty, nothing is broken. Then it runs the cases of all mutations, and
// they must pass.
func (s *Suite) Notice(ctx context.Context, agent string, row string) (wrong map[string]string, err error) {
	bin, err := cluster.Programs()
	if err != nil {
		return nil, err
	}
	l, err := cluster.Desktops(lab.Options{
		Name: fmt.Sprintf("mutant-%d", os.Getpid()), Nodes: 2, Policy: "none", Bind: s.Files,
		Mosixd: agent, Mosixctl: filepath.Join(bin, "mosixctl"), AgentEnv: []string{mutationEnv + "=" + row},
	})
	if err != nil {
		return nil, err
	}
	c := &cluster.Cluster{Lab: l}
	defer func() { err = errors.Join(err, c.Down()) }()
	r := &Runner{Suite: s, Cluster: c, Home: "n1", Others: []id.Node{"n2"}}
	wrong = map[string]string{}
	for _, m := range Mutations() {
		if row != "" && row != m.Row {
			continue
		}
		for _, one := range s.Cases {
			if one.String() != m.Case {
				continue
			}
			o, err := r.Run(ctx, one, Forwarded)
			if err != nil {
				return nil, err
			}
			wrong[m.Row] = o.Wrong
		}
		if _, ran := wrong[m.Row]; !ran {
			return nil, fmt.Errorf("the mutation of %s names the case %s, which does not exist", m.Row, m.Case)
		}
	}
	return wrong, nil
}
