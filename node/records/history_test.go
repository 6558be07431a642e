package records

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/history"
)

// A saved job and a failed move keep their details over a restart of the agent, and only for their user.
func TestSavedJob(t *testing.T) {
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	old := `{"jobs":[{"pid":1,"home":"n1","steps":[{"summary":"It did not get from n1 to n2; mosixctl moves says why."}],"end":{"unix_ms":1}}]}`
	st, err := procfs.Default.Stat(os.Getpid())
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, historyFile), []byte(old), 0o600)); err != nil {
		t.Fatal(err)
	}
	root := id.Process{Home: "n1", PID: id.HomePID(os.Getpid()), Start: st.Start}
	moved, unmoved := id.Process{Home: "n1", PID: 1, Start: 7}, id.Process{Home: "n1", PID: 2, Start: 7}
	r := Open(dir, log)
	r.Left(history.Stay{Process: moved, Host: "n2"}, "secret")
	r.Moved(moved, 0, api.Move{From: "n2", To: "n1", Result: api.ResultFailed, Error: "secret error"})
	r.Saved(root, []id.Process{moved, root, unmoved}, api.Saved{Dir: "/secret"})
	r.Save()

	r = Open(dir, log)
	if all := r.EndedJobs(0); len(all) != 3 || all[2].Name != "records.test" || all[2].End.Saved.Dir != "/secret" || len(all[0].Steps) > 0 {
		t.Fatalf("%+v", all)
	}
	both := r.EndedJobs(1)
	if len(both) != 2 || both[0].Steps[0].Summary != "It did not get from n1 to n2." || both[1].Steps[0].Error != "secret error" || !strings.Contains(both[1].End.Summary, "saved") {
		t.Fatalf("%+v", both)
	}
	both[1].Hide()
	if b, err := json.Marshal(both); err != nil || strings.Contains(string(b), "secret") || strings.Contains(string(b), "mosixctl moves") {
		t.Errorf("another user reads %s, %v", b, err)
	}
	if h := r.EndedJobs(1)[1]; h.End.Saved.Dir != "/secret" || h.Steps[0].Error == "" {
		t.Errorf("hiding has changed the record: %+v", h)
	}
}

// The end of a job is still told after another process has got its PID, and also a history.
func TestEndOfAfterReuseOfPID(t *testing.T) {
	st, err := procfs.Default.Stat(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	present := id.Process{Home: "n1", PID: id.HomePID(os.Getpid()), Start: st.Start}
	earlier := present
	earlier.Start--
	r := Open(t.TempDir(), slog.New(slog.DiscardHandler))
	r.Arrived(earlier, "/earlier")
	r.Arrived(present, "/present")
	if summary, ended := r.EndOf(earlier); !ended || !strings.HasPrefix(summary, "It ended on n1") {
		t.Errorf("the earlier process: %q, %t", summary, ended)
	}
	if summary, ended := r.EndOf(present); ended {
		t.Errorf("the present process has ended: %q", summary)
	}
}
