package cli

import (
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/node/api"
	"mosix/node/locks"
)

// An agent of a441073 lists its locks, but writes no file.
func TestLocksOfAnAgentWithoutFile(t *testing.T) {
	var rows []api.Process
	for _, row := range []api.Process{{Pinned: true}, {Locked: true}, {Pinned: true, Guest: true}} {
		sleep := exec.CommandContext(t.Context(), "sleep", "1000")
		if err := sleep.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = sleep.Wait() }) // the context has killed it
		row.Home, row.PID = "n1", id.HomePID(sleep.Process.Pid)
		rows = append(rows, row)
	}
	rows = append(rows, api.Process{Home: "n1", PID: 1 << 30, Pinned: true}) // has ended
	conf := config.Config{RunDir: t.TempDir()}
	l, err := net.Listen("unix", conf.ControlSocket())
	if err != nil {
		t.Fatal(err)
	}
	agent := httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(api.Processes{Processes: rows}); err != nil {
			t.Error(err)
		}
	})}}
	agent.Start()
	defer agent.Close()

	if err := saveLocks(t.Context(), conf); err != nil {
		t.Fatal(err)
	}
	st, err := procfs.Default.Stat(int(rows[0].PID))
	got := locks.Open(filepath.Join(conf.RunDir, locks.File), slog.New(slog.DiscardHandler)).Named()
	if want := []id.Process{{Home: "n1", PID: rows[0].PID, Start: st.Start}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("the next agent has the locks %v, want %v (%v)", got, want, err)
	}
}
