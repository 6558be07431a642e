package workloads

import (
	"bytes"
	"encoding/json"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"mosix/test/cluster"
	"mosix/test/wait"
)

// TestDemo checks that mosixctl demo succeeds if all outputs are equal, even on a busy machine, and
// prints something regularly.
func TestDemo(t *testing.T) {
	cluster.Parallel(t)
	bin, err := cluster.Programs()
	if err != nil {
		t.Fatal(err)
	}
	var report struct {
		OK       bool
		Programs []struct{ Equal bool }
	}
	var out bytes.Buffer
	var errs timed
	_, ended := wait.Until(5*time.Minute, func() bool {
		out.Reset()
		errs = timed{last: time.Now()}
		c := exec.Command(filepath.Join(bin, "mosixctl"), "demo", "--feed", "4s", "--json")
		c.Stdout, c.Stderr = &out, &errs
		err = c.Run()
		return !strings.Contains(errs.text.String(), "another demonstration is running")
	})
	if !ended || err != nil {
		t.Fatalf("%v\n%s", err, errs.text.String())
	}
	if err := json.Unmarshal(out.Bytes(), &report); err != nil || !report.OK || len(report.Programs) != 9 {
		t.Errorf("%v: %s", err, out.String())
	}
	for _, want := range []string{"about a minute and a half", "1 of 2", "2 of 2"} {
		if !strings.Contains(errs.text.String(), want) {
			t.Errorf("the demo does not print %q:\n%s", want, errs.text.String())
		}
	}
	if errs.silence > 30*time.Second {
		t.Errorf("the demo printed nothing for %v:\n%s", errs.silence, errs.text.String())
	}
}

// timed stores a text, and the longest time between two writes.
type timed struct {
	text    strings.Builder
	last    time.Time
	silence time.Duration
}

func (w *timed) Write(b []byte) (int, error) {
	w.silence, w.last = max(w.silence, time.Since(w.last)), time.Now()
	return w.text.Write(b)
}
