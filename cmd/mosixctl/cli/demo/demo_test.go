package demo

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/feature"
	"mosix/internal/id"
	"mosix/node/api"
	"mosix/test/clitest"
)

func TestMain(m *testing.M) {
	if os.Getenv(clitest.AsMosixctl) != "" {
		a := &console.App{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
		os.Exit(a.Run(a.Root(Commands(a)...), os.Args[1:]))
	}
	os.Exit(m.Run())
}

func TestFeederStopsWhenItIsEnough(t *testing.T) {
	corpus := filepath.Join(t.TempDir(), demoCorpus)
	if err := os.WriteFile(corpus, bytes.Repeat([]byte("0123456789\n"), demoUnit/4), 0o600); err != nil {
		t.Fatal(err)
	}
	fed := func(data bool, rounds int, enough func() bool) (int, []byte) {
		f, err := newDemoFeeder(corpus, data)
		if err != nil {
			t.Fatal(err)
		}
		r, err := syscall.Dup(int(f.read.Fd()))
		if err != nil {
			t.Fatal(err)
		}
		got := make(chan []byte)
		go func() {
			in := os.NewFile(uintptr(r), "input")
			defer in.Close()
			b, _ := io.ReadAll(in)
			got <- b
		}()
		n, err := f.feed(rounds, enough)
		if err != nil {
			t.Error(err)
		}
		return n, <-got
	}
	for _, data := range []bool{false, true} {
		asked := 0
		n, first := fed(data, 0, func() bool { asked++; return asked > 5 })
		unit := map[bool]int{true: demoUnit, false: demoLine}[data]
		if n != 5 || len(first) != 5*unit {
			t.Errorf("data %t: %d rounds, %d bytes, want 5 units", data, n, len(first))
		}
		if m, second := fed(data, n, nil); m != n || !bytes.Equal(first, second) {
			t.Errorf("data %t: the same rounds gave %d with other bytes", data, m)
		}
	}
	if _, err := newDemoFeeder(os.DevNull, true); err == nil {
		t.Error("an empty corpus was taken")
	}
}

func TestJobsAreNineOfFourKinds(t *testing.T) {
	mosixctlInPath(t)
	all, err := chooseJobs(func(demoJob) error { return nil })
	feature.Unless(t, err)
	if len(all) != demoPrograms || all[0].Rounds != 0 {
		t.Errorf("%d jobs, want %d", len(all), demoPrograms)
	}
	only := func(kinds ...string) func(demoJob) error {
		return func(j demoJob) error {
			if !slices.Contains(kinds, j.Kind) {
				return errors.New("does not work")
			}
			return nil
		}
	}
	some, err := chooseJobs(only("gzip", "awk", "sha256sum", "go"))
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, j := range some {
		names[j.Name] = true
	}
	if len(some) != demoPrograms || len(names) != demoPrograms {
		t.Errorf("without python and perl: %v, want nine with names of their own", jobNames(some))
	}
	if _, err := chooseJobs(only("gzip", "awk")); err == nil || !strings.Contains(err.Error(), "found 2 (gzip, awk)") {
		t.Errorf("two kinds: %v", err)
	}
}

// mosixctlInPath puts the test binary into PATH as mosixctl, which is one of the programs.
func mosixctlInPath(t *testing.T) {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for _, name := range []string{"mosixctl", demoLoad} {
		if err := os.Symlink(exe, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv(clitest.AsMosixctl, "1")
}

// runNode runs demo-node in this process, and reads its events like demo.
func runNode(t *testing.T, jobs []demoJob) *demoRun {
	t.Helper()
	var out bytes.Buffer
	work := t.TempDir()
	if err := writeCorpus(work, 512<<10); err != nil {
		t.Fatal(err)
	}
	if err := demoNode(&out, work, jobs, time.Second); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	r := &demoRun{jobs: jobs, pids: map[string]id.HomePID{}, done: map[string]demoEvent{}, outputs: map[string]string{}}
	if err := readDemoEvents(&out, dir, func(e demoEvent) { r.note(e, dir) }); err != nil {
		t.Fatal(err)
	}
	return r
}

// Two short runs of the real programs write the same output, whatever the order of their threads.
func TestProgramsWriteTheSameTwice(t *testing.T) {
	mosixctlInPath(t)
	jobs, err := chooseJobs(func(demoJob) error { return nil })
	feature.Unless(t, err)
	for i := range jobs {
		jobs[i].Rounds = 3
	}
	first := runNode(t, jobs)
	second := runNode(t, jobs)
	r, err := judge(first, second)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Programs) != demoPrograms {
		t.Errorf("%d programs ran", len(r.Programs))
	}
	for _, p := range r.Programs {
		if !p.Equal || p.Exit != 0 || p.OutputBytes == 0 || p.PID == 0 || p.CPUSeconds <= 0 {
			t.Errorf("%+v: want equal output, status 0", p)
		}
	}
}

// goodRun returns a demoRun of nine programs that all succeeded.
func goodRun(t *testing.T, seconds float64) *demoRun {
	dir := t.TempDir()
	r := &demoRun{pids: map[string]id.HomePID{}, done: map[string]demoEvent{}, outputs: map[string]string{}, seconds: seconds}
	for i, k := range demoKinds {
		r.jobs = append(r.jobs, demoJob{Name: k.name, Kind: k.kind})
		r.pids[k.name] = id.HomePID(100 + i)
		r.done[k.name] = demoEvent{CPU: 5.3, Seconds: seconds}
		r.outputs[k.name] = filepath.Join(dir, k.name)
		if err := os.WriteFile(r.outputs[k.name], []byte("output of "+k.name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func goodMoves(n int) (ms []api.Move) {
	for i := range n {
		ms = append(ms, api.Move{PID: id.HomePID(100 + i), Home: "n1", From: "n1", To: "n2", Cause: api.CauseBalancer, Result: api.ResultMoved, FreezeMS: float64(i + 1)})
	}
	return ms
}

func TestJudge(t *testing.T) {
	for _, tc := range []struct {
		name  string
		spoil func(none, mosix *demoRun)
		says  string // "": it is good
	}{
		{"all well", func(_, _ *demoRun) {}, ""},
		{"bad estimate", func(n, m *demoRun) { m.gain.SavedSeconds = 1.25 * (n.seconds - m.seconds) }, "estimate of the saving is off"},
		{"other output", func(_, m *demoRun) { overwrite(t, m.outputs["gzip"], "output of gzIp") }, "gzip had another output"},
		{"output cut", func(_, m *demoRun) { overwrite(t, m.outputs["gzip"], "output of gzi") }, "gzip had another output"},
		{"no output", func(n, m *demoRun) { overwrite(t, n.outputs["gzip"], ""); overwrite(t, m.outputs["gzip"], "") }, "after 0B of output"},
		{"other status", func(_, m *demoRun) { m.done["gzip"] = demoEvent{Exit: 137, CPU: 5.3} }, "gzip had another output"},
		{"too slow", func(_, m *demoRun) { m.seconds = 70 }, "speed-up is 1.43"},
		{"too few moves", func(_, m *demoRun) { m.moves = goodMoves(5) }, "moved 5 processes"},
		{"one moved often", func(_, m *demoRun) { m.moves = slices.Repeat(goodMoves(1), 9) }, "moved 1 process."},
		{"moved by hand", func(_, m *demoRun) {
			for i := range m.moves {
				m.moves[i].Cause = api.CauseCommand
			}
		}, "moved 0 processes"},
		{"moves that failed", func(_, m *demoRun) {
			for i := range m.moves {
				m.moves[i].Result = api.ResultFailed
			}
		}, "moved 0 processes"},
		{"others' moves", func(_, m *demoRun) {
			for i := range m.moves {
				m.moves[i].PID += 1000
			}
		}, "moved 0 processes"},
		{"none moved", func(n, _ *demoRun) { n.moves = goodMoves(1) }, "on one node had 1 move"},
		{"eight programs", func(_, m *demoRun) { m.jobs = m.jobs[:8] }, "only 8 programs"},
	} {
		none, mosix := goodRun(t, 100), goodRun(t, 40)
		mosix.moves = goodMoves(6)
		tc.spoil(none, mosix)
		r, err := judge(none, mosix)
		if err != nil {
			t.Fatal(err)
		}
		remark := strings.Contains(tc.says, "speed-up") || strings.Contains(tc.says, "estimate") || strings.Contains(tc.says, "moved ") && !strings.Contains(tc.says, "on one node")
		if r.OK != (tc.says == "" || remark) || !strings.Contains(strings.Join(append(r.Missing, r.Remarks...), "\n"), tc.says) {
			t.Errorf("%s: ok %t, missing %q, remarks %q; want %q", tc.name, r.OK, r.Missing, r.Remarks, tc.says)
		}
		if _, err := json.Marshal(r); err != nil {
			t.Errorf("%s: %v", tc.name, err)
		}
	}
}

func overwrite(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDemoReportForPeople(t *testing.T) {
	none, mosix := goodRun(t, 97.25), goodRun(t, 41)
	mosix.moves = append(goodMoves(7), api.Move{PID: 100, Home: "n1", From: "n2", To: "n1", Cause: api.CauseComeHome, Result: api.ResultMoved, FreezeMS: 12.5})
	mosix.gain.SavedSeconds = 54.1
	r, err := judge(none, mosix)
	if err != nil {
		t.Fatal(err)
	}
	for i := range r.Programs {
		r.Programs[i].MosixSeconds = 30 + float64(i)
	}
	r.TotalSeconds = 158.4
	var out strings.Builder
	if err := (&app{&console.App{Out: &out}}).printDemo(r); err != nil {
		t.Fatal(err)
	}
	clitest.Golden(t, "demo", out.String())
}

func TestLiveTable(t *testing.T) {
	r := goodRun(t, 1)
	r.jobs, r.share = r.jobs[:3], 0.5
	delete(r.done, "gzip")
	delete(r.done, "python-tokens")
	ps := api.Processes{Processes: []api.Process{
		{PID: 100, Home: "n1", Where: "n2", State: api.ProcessAway, CPUSeconds: 2.5, Moves: 1},
		{PID: 101, Home: "n1", Where: "n1", State: api.ProcessHome, CPUSeconds: 1.25},
		{PID: 100, Home: "n3", Where: "n1", State: api.ProcessAway}, // a guest with the same number
	}}
	var out, errs strings.Builder
	l := liveTable{app: &app{&console.App{Out: &out, Err: &errs}}, run: r, nodes: 3, begin: time.Now()}
	l.show(ps)
	l.show(ps)
	if got, want := errs.String(), "   0 s   50 %  n1: python-tokens   n2: gzip   n3: -\n"; got != want || out.Len() > 0 {
		t.Errorf("not on a terminal: %q and %q, want %q once", got, out.String(), want)
	}

	errs.Reset()
	l = liveTable{app: &app{&console.App{Out: &out, Err: &errs, Width: 80}}, run: r, nodes: 3, begin: time.Now()}
	l.show(ps)
	first := out.String()
	clitest.Golden(t, "live", first)
	l.show(ps)
	if want := first + "\x1b[5A\x1b[J" + first; out.String() != want {
		t.Errorf("the second table is not drawn over the first: %q", out.String())
	}
	if errs.Len() > 0 {
		t.Errorf("a terminal gets lines too: %q", errs.String())
	}
}

func TestDemoEventsAreReadStrictly(t *testing.T) {
	for _, tc := range []struct{ in, says string }{
		{"", ""},
		{`{"event":"output","name":"a","bytes":3}` + "\nabc" + `{"event":"end","seconds":1}` + "\n", ""},
		{`{"event":"output","name":"a","bytes":4}` + "\nabc", "save the output of a"},
		{"garbage\n", "garbage"},
		{`{"event":"end"}`, "EOF"},
	} {
		dir := t.TempDir()
		err := readDemoEvents(strings.NewReader(tc.in), dir, func(demoEvent) {})
		if (err == nil) != (tc.says == "") || err != nil && !strings.Contains(err.Error(), tc.says) {
			t.Errorf("%q: %v, want %q", tc.in, err, tc.says)
		}
	}
	dir := t.TempDir()
	in := `{"event":"output","name":"../a","bytes":3}` + "\nabc"
	if err := readDemoEvents(strings.NewReader(in), dir, func(demoEvent) {}); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "a.out")); err != nil || string(b) != "abc" {
		t.Errorf("output: %q, %v", b, err)
	}
}

func TestDemoLoadIsIndependentOfThreads(t *testing.T) {
	dir := t.TempDir()
	if err := writeCorpus(dir, 256<<10); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	for _, work := range []string{"parse", "deflate"} {
		run := func() (int, string) {
			var out, errs bytes.Buffer
			a := &app{&console.App{In: strings.NewReader("a\nb\n\nd\n"), Out: &out, Err: &errs}}
			return a.Run(a.Root(Commands(a.App)...), []string{"demo-load", work}), out.String() + errs.String()
		}
		_, first := run()
		code, second := run()
		if code != 0 || first != second || strings.Count(first, "\n") != 32 {
			t.Errorf("%s: status %d, equal %t, %d lines:\n%s", work, code, first == second, strings.Count(first, "\n"), second)
		}
	}
}
