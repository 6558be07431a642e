package queue

import (
	"errors"
	"fmt"
	"os"
	"testing"
)

func FuzzMark(f *testing.F) {
	f.Add(fmt.Sprintf(markForm, 3, 17))
	f.Add("3 1")
	f.Fuzz(func(t *testing.T, text string) {
		_, size, ok := parseMark(text)
		if ok && (size < 0 || len(text) != len(fmt.Sprintf(markForm, 1, 1))) {
			t.Errorf("%q is accepted", text)
		}
	})
}

// halfWriter writes half of its bytes and fails, like a full disk.
type halfWriter struct{ to *os.File }

func (w halfWriter) Write(b []byte) (int, error) {
	n, err := w.to.Write(b[:len(b)/2])
	return n, errors.Join(err, errors.New("full"))
}

func TestArchiveHasEachResultOnce(t *testing.T) {
	t.Chdir(t.TempDir())
	archive, err := os.OpenFile("archive", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	jobs := jobsOf(t, "echo", ":::", "one", "two")
	o := Options{Log: "log", Resume: true, Archive: "archive", Stdout: halfWriter{archive}, Stderr: os.Stderr,
		Hosts: noMoves(), Progress: func(Progress) {}, Room: func([]int) int { return 1 }}
	if _, err := Run(t.Context(), jobs, o); err == nil {
		t.Fatal("the failed write is not reported")
	}
	o.Stdout = archive
	for range 2 {
		_, err := Run(t.Context(), jobs, o)
		got, _ := os.ReadFile("archive")
		if err != nil || string(got) != "one\ntwo\n" {
			t.Errorf("%q, %v", got, err)
		}
	}
}
