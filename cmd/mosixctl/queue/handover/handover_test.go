package handover

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mosix/cmd/mosixctl/queue/record"
	"mosix/migrator/checkpoint"
	"mosix/node/api"
)

func archiveOf(t testing.TB, name string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	if err := errors.Join(w.WriteHeader(&tar.Header{Name: name}), w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func FuzzUnpack(f *testing.F) {
	for _, name := range []string{"log", "other", "waiting/1.out", "waiting/../outside"} {
		f.Add(archiveOf(f, name))
	}
	f.Fuzz(func(t *testing.T, archive []byte) {
		dir := t.TempDir()
		made, _ := trees{"waiting": dir, "log": dir + "/log"}.unpack(bytes.NewReader(archive)) // most archives are damaged
		for _, path := range made {
			if !strings.HasPrefix(filepath.Clean(path), dir+"/") {
				t.Errorf("%s is outside %s", path, dir)
			}
		}
	})
}

func FuzzOffer(f *testing.F) {
	f.Add([]byte(`{"needs":["missing"],"joblog":{"path":".","probe":"\\xff"}}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var o offer
		if json.Unmarshal(b, &o) != nil {
			return
		}
		_, err := o.judge()
		refused, ok := errors.AsType[*checkpoint.Failure](err)
		if err != nil && (!ok || len(refused.Refusals) > maxReasons) {
			t.Error(err)
		}
	})
}

func TestJobLogAmongCheckpoints(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	dir := checkpoint.Text(t.TempDir())
	for log, refused := range map[checkpoint.Text]bool{"/./saved/log": true, "/saved.log": false} {
		_, err := offer{Log: place{Path: dir + log}, Checkpoints: place{Path: dir + "/saved"}}.judge()
		if (err != nil) != refused {
			t.Errorf("%s: %v", log, err)
		}
	}
}

// A connection that breaks starts no queue. The files stay only if the sender may have got the new name.
func TestBrokenConnection(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	log := t.TempDir() + "/log"
	var sent bytes.Buffer
	stream := checkpoint.NewStream(&sent)
	err := errors.Join(stream.Done(offer{Queue: api.Queue{State: api.QueueRunning}, Log: place{Path: checkpoint.Text(log)}}), stream.Done(true))
	start := sent.Len()
	sent.Write(archiveOf(t, "log"))
	if err := errors.Join(err, stream.Done(true)); err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{start - 1, start, start + 100, start + 512, sent.Len() - 1, sent.Len()} {
		err := Receive(struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(sent.Bytes()[:size]), io.Discard}, "n2", "none")
		r, missing := record.Find("q1")
		whole := size == sent.Len()
		if err == nil || exists(log) != whole || (missing == nil) != whole {
			t.Errorf("after %d bytes: %v, %v, log exists: %t", size, err, missing, exists(log))
		}
		if _, err := os.Stat(r.Path(record.Stdout)); err == nil {
			t.Errorf("after %d bytes, the queue has started", size)
		}
	}
}
