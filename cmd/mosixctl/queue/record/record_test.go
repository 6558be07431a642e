package record

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"mosix/node/api"
)

func FuzzFiles(f *testing.F) {
	for _, s := range []string{"q1", "q01", "../q1", `{"state":"finished"}`, `{"flags":["\\x"],"dir":"/"}`, "\xff\n\"", "a" + strings.Repeat("ä", 200)} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		n, ok := parseName(text)
		if ok && numbered("/", n).Dir != "/"+text {
			t.Errorf("%q is queue %d", text, n)
		}
		s, err := parseState([]byte(text))
		if err == nil && !s.Runs() && s.Status == nil {
			t.Errorf("%q has no status", text)
		}
		_, _ = parsePlan([]byte(text)) // it must not panic
		words := Words{text, ""}
		b, err := json.Marshal(Plan{Flags: words, Command: words, Dir: "/"})
		p, parseErr := parsePlan(b)
		if errors.Join(err, parseErr) != nil || !slices.Equal(p.Command, words) {
			t.Fatalf("%q becomes %+v: %v, %v", text, p, err, parseErr)
		}
		title := p.NewState("n1", 1).Command
		if len(title) > api.MaxQueueText || !utf8.ValidString(title) {
			t.Errorf("an agent would refuse %q", title)
		}
	})
}

func create(t *testing.T, disposable bool) Record {
	t.Helper()
	h, err := Create()
	if err != nil {
		t.Fatal(err)
	}
	defer h.Release()
	s := h.Detached(State{Disposable: disposable})
	s.End(api.QueueInterrupted, 130)
	if err := h.SetState(s); err != nil {
		t.Fatal(err)
	}
	return h.Record
}

func TestPruneKeepsResults(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	for i := range keptEnded + 3 {
		create(t, i > 0)
	}
	Prune()
	all, err := All()
	if len(all) != keptEnded+1 || all[0].Name() != "q1" || all[1].Name() != "q4" {
		t.Errorf("%v, %v", all, err)
	}
}

// The queue was killed while it printed job 2. Job 3 was running, and job 4 had finished.
func TestFollowAfterACrash(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	r := create(t, false)
	err := os.Mkdir(r.Path("log.output"), 0o700)
	for name, text := range map[string]string{
		Stdout:             "one\ntw",
		"stdout.mark":      fmt.Sprintf("%19d %19d\n", 2, 4),
		Log:                "Seq\t\n4\t\n1\t\n2\t\n3\t",
		"log.output/2.out": "two\n",
		"log.output/3.out": "thr",
		"log.output/4.out": "four\n",
	} {
		err = errors.Join(err, os.WriteFile(r.Path(name), []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	_, err = r.Follow(&out, &out)
	if err != nil || out.String() != "one\ntwo\nfour\n" {
		t.Errorf("%q, %v", &out, err)
	}
}

// A queue in a terminal records its end before it removes its temporary directory.
func TestRescuedOutputAppearsOnce(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	h, err := Create()
	if err != nil {
		t.Fatal(err)
	}
	s := h.Detached(State{})
	s.Detached, s.Temporary = false, true
	s.End(api.QueueInterrupted, 130)
	err = errors.Join(h.SetState(s), os.Mkdir(h.Path("log.output"), 0o700))
	h.Release()
	for name, text := range map[string]string{Stdout: "two\n", Log: "Seq\t\n2\t\n", "log.output/2.out": "two\n"} {
		err = errors.Join(err, os.WriteFile(h.Path(name), []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	_, err = h.Follow(&out, &out)
	if err != nil || out.String() != "two\n" {
		t.Errorf("%q, %v", &out, err)
	}
}

func TestWaitFollowsAMoveWithinOneHome(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	h, err := Create()
	if err != nil {
		t.Fatal(err)
	}
	moved := State{Queue: api.Queue{MovedAs: "q2"}}
	moved.End(api.QueueMoved, 130)
	if err := h.SetState(moved); err != nil {
		t.Fatal(err)
	}
	h.Release()
	if _, err := h.Wait(); err == nil {
		t.Error("a queue in another home directory counts as ended")
	}
	create(t, false)
	s, err := h.Wait()
	if err != nil || s.Name != "q2" {
		t.Errorf("%+v, %v", s, err)
	}
}
