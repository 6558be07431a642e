package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/node/records"
	"mosix/node/sampler"
)

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// TestStateOfEarlierReleases opens each file that 61fddbf and a441073 write into the state directory.
// Package membership tests its own files.
func TestStateOfEarlierReleases(t *testing.T) {
	t.Parallel()
	for dir, want := range map[string]struct {
		name   id.Node
		wishes wishes
		speed  float64
		cpu    time.Duration // of sha256sum
	}{
		"61fddbf":           {name: "n5", wishes: wishes{Blocked: true, Stay: true, Owner: api.OpAuto}, speed: 1.5, cpu: 560 * time.Millisecond},
		"a441073-first":     {name: "n1", wishes: wishes{Owner: api.OpAuto}, speed: 0.65},
		"a441073-promoted":  {name: "n2", wishes: wishes{Blocked: true, Owner: api.OpGone}, speed: 1.5, cpu: 609 * time.Millisecond},
		"a441073-warranted": {name: "n3", wishes: wishes{Owner: api.OpAuto}, speed: 0.65},
	} {
		t.Run(dir, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(time.Date(2026, 12, 28, 9, 0, 0, 0, time.UTC))) // when the files were written
				state := t.TempDir()
				if err := os.CopyFS(state, os.DirFS(filepath.Join("testdata/state", dir))); err != nil {
					t.Fatal(err)
				}
				n := &Node{base: &base{conf: config.Config{StateDir: state, Owner: "none"}, log: slog.New(slog.DiscardHandler)}}
				n.presence.base = n.base
				n.presence.open()
				n.past = records.Open(state, n.log)
				n.balance.births.open(want.name, state)
				if n.presence.own.wishes != want.wishes {
					t.Errorf("wishes %+v", n.presence.own.wishes)
				}
				if speed, err := sampler.Speed(state); err != nil || speed != want.speed {
					t.Errorf("speed %v, %v", speed, err)
				}
				if cpu := n.balance.births.known.Whole("/usr/bin/sha256sum sha256sum"); want.cpu != 0 && cpu.Truncate(time.Millisecond) != want.cpu {
					t.Errorf("sha256sum computes for %v", cpu)
				}
				n.past.Save()
				for _, file := range sure(os.ReadDir(filepath.Join("testdata/state", dir))) {
					if old := sure(os.ReadFile(filepath.Join("testdata/state", dir, file.Name()))); string(old) != string(sure(os.ReadFile(filepath.Join(state, file.Name())))) {
						t.Errorf("%s was changed", file.Name())
					}
				}
			})
		})
	}
}
