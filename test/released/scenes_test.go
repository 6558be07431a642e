package released

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/internal/feature"
	"mosix/lab"
	"mosix/test/cluster"
)

// A scene is a record whose subjects are commands for bash. The prompt says where one runs:
//
//	$ COMMAND      on this machine, in a directory of the scene
//	n1$ COMMAND    on the node n1 of the scene's lab, as user1
//	n1# COMMAND    there as root
//
// Its facts are the exit status and the shapes of the output. With the comment "# lines" they are
// the lines of the output, and with "# values REGEXP" the values of the JSON keys that match.
// testdata/scenes.sh has the functions that the commands use.
var step = regexp.MustCompile(`^(n\d)?([$#]) (.*?)(?: # (lines|values (.*)))?$`)

const nobody = 65534

// recorded is the release whose interface the record has.
const recorded = "0.5"

func TestWithoutRoot(t *testing.T) {
	t.Parallel()
	s := newScene(t, recorded)
	if os.Geteuid() == 0 {
		feature.Need(t, feature.OtherUsers)
		s.user = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(s.dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	compare(t, "alone.txt", s.observe)
}

func TestInLabs(t *testing.T) {
	t.Parallel()
	cluster.Need(t)
	for _, name := range []string{"processes", "membership", "state-0.3", "state-0.4", "state-0.5"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			release, isState := strings.CutPrefix(name, "state-")
			if !isState {
				release = recorded
			}
			s := newScene(t, release)
			s.lab = fmt.Sprintf("%s-%d", strings.ReplaceAll(name, ".", ""), os.Getpid())
			t.Cleanup(func() {
				if _, err := lab.Open(s.lab); err != nil {
					return // the scene has removed its lab
				}
				if err := lab.Down(s.lab); err != nil {
					t.Error(err)
				}
			})
			compare(t, name+".txt", s.observe)
		})
	}
}

type scene struct {
	t         *testing.T
	dir, lab  string
	functions string
	user      *syscall.Credential // nil: the user of the test
}

// newScene returns a scene whose directory has "files", a copy of what a release has written.
func newScene(t *testing.T, release string) *scene {
	dir, err := os.MkdirTemp(programs(t), "scene-")
	functions, readErr := os.ReadFile("testdata/scenes.sh")
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(filepath.Join(dir, "files"), os.DirFS("testdata/files-"+release)); err != nil {
		t.Fatal(err)
	}
	return &scene{t: t, dir: dir, functions: string(functions)}
}

func (s *scene) observe(subject string) (facts []string, output string) {
	m := step.FindStringSubmatch(subject)
	if m == nil {
		s.t.Fatalf("%q has no prompt", subject)
	}
	args := []string{"bash", "--norc", "-c", s.functions + m[3]}
	if node := m[1]; node != "" {
		user := map[string]string{"$": lab.DefaultUser, "#": "root"}[m[2]]
		args = append([]string{filepath.Join(bin, "mosixctl"), "lab", "exec", "--user", user, node, "--"}, args...)
	}
	status, stdout, stderr := s.run(args)
	facts = []string{fmt.Sprint("status ", status)}
	switch {
	case m[4] == "lines":
		for line := range strings.Lines(stdout) {
			facts = append(facts, strings.TrimSpace("line "+line))
		}
	case m[4] != "":
		facts = append(facts, values(stdout, regexp.MustCompile(m[5]))...)
	default:
		facts = append(facts, shapes(stdout)...)
	}
	return facts, stderr + stdout
}

func (s *scene) run(args []string) (status int, stdout, stderr string) {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	var out, complaints strings.Builder
	c := exec.CommandContext(ctx, args[0], args[1:]...)
	c.Dir, c.Stdout, c.Stderr, c.WaitDelay = s.dir, &out, &complaints, time.Second
	c.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "MOSIX_LAB="+s.lab, "HOME="+s.dir)
	c.SysProcAttr = &syscall.SysProcAttr{Credential: s.user}
	if err := c.Run(); c.ProcessState == nil || ctx.Err() != nil {
		s.t.Fatalf("%s: %v\n%s", args[len(args)-1], err, &complaints)
	}
	return c.ProcessState.ExitCode(), out.String(), complaints.String()
}
