package survive

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/test/cluster"
)

// TestOutputAndInputs plays the scenes of testdata/output.py in one lab. The last one cuts its link.
func TestOutputAndInputs(t *testing.T) {
	need(t, Python)
	rarely := func(_ id.Node, c *config.Config) { c.CopyEvery = config.Duration(time.Hour) }
	site, err := Up(lab.Options{Name: "output", Configure: rarely})
	must(t, err)
	t.Cleanup(func() { must(t, site.Down()) })
	for _, scene := range strings.Fields(`written killed threads reserved_room read_input opened_input mapped_input listed_input
		directory_input nameless_input reopened_input missing_input cached_input changed_input_is_told`) {
		t.Run(scene, func(t *testing.T) {
			dir, err := site.newDir("n1")
			must(t, err)
			s := trial{Site: site, workDir: dir, t: t}
			s.cmd = site.CommandContext(t.Context(), "n1", dir.as, Python, testdata+"/output.py", scene)
			var complaints strings.Builder
			s.cmd.Stderr = &complaints
			answers, err := s.cmd.StdinPipe()
			must(t, err)
			questions, err := s.cmd.StdoutPipe()
			must(t, err)
			must(t, s.cmd.Start())
			for lines := bufio.NewScanner(questions); lines.Scan(); {
				fmt.Fprintln(answers, s.help(lines.Text()))
			}
			if err := s.cmd.Wait(); err != nil {
				t.Errorf("%v\n%s", err, &complaints)
			}
		})
	}
}

// help does what a scene of output.py cannot do as a user. Only the count of copies has an answer.
func (s trial) help(what string) float64 {
	switch what {
	case "periodic":
		return s.metric("n2", `mosix_copy_stop_seconds_count{kind="periodic"}`)
	case "lose":
		must(s.t, s.KillGuests("n2"))
	case "cut":
		must(s.t, s.Cut("n1", "n2", true))
	case "mount":
		_, err := s.Cluster.Shell("n1", cluster.Root, "mount -m -t tmpfs -o size=80m,mode=777 disk "+s.as.Dir+"/disk")
		must(s.t, err)
	default:
		s.t.Fatalf("the scene prints %q", what)
	}
	return 0
}
