package cli

import (
	"strings"
	"testing"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/node/api"
	"mosix/test/clitest"
)

func TestPsSelectsColumns(t *testing.T) {
	socket := clitest.Serve(t, &clitest.Agent{})
	for _, tc := range []struct {
		args []string
		want string
	}{
		{[]string{"-o", "pid,where"}, " PID  WHERE\n4711  n2\n"},
		{[]string{"-o", "pid where"}, " PID  WHERE\n4711  n2\n"},
		{[]string{"-o", "PID,", "--format", "WHERE"}, " PID  WHERE\n4711  n2\n"},
		{[]string{"-opid="}, "4711\n"},
		{[]string{"-o", "pid=,where="}, "4711  n2\n"},
		{[]string{"-o", "pid=,where"}, "      WHERE\n4711  n2\n"},
		{[]string{"-o", "pid=Process,where=a=b"}, "Process  a=b\n   4711  n2\n"},
		{[]string{"-o", "moves,where", "--no-headers"}, "1  n2\n"},
		{[]string{"-o", "pid:6=,args:8=,user:1="}, "  4711  /usr/bi…  ann\n"},
		{[]string{"-o", "time=,times=,rss=,nlwp=,cmd="}, "01:02:05  3725  831488  5  /usr/bin/python3 train.py --epochs 100\n"},
		{[]string{"-o", "pid=,copy=", "-A"}, "4711@n1  none\n"},
		{[]string{"--no-headers"}, "4711  n2  away  1:02:05  812MiB  ann  none  /usr/bin/python3 train.py --epochs 100\n"},
	} {
		code, stdout, stderr := mosixctl(socket, 0, append([]string{"ps", "--on", "n2"}, tc.args...)...)
		if code != 0 || stdout != tc.want {
			t.Errorf("ps %q: status %d, %s\n%q, want\n%q", tc.args, code, stderr, stdout, tc.want)
		}
	}
	for says, args := range map[string][]string{
		`no column "size"; the columns are args, calls, `: {"-o", "pid,size"},
		"want names of columns":                           {"-o", " ,"},
		`the width "x" of pid`:                            {"-o", "pid:x"},
		"--format and --json":                             {"-o", "pid", "--json"},
		"--format and --quiet":                            {"-o", "pid", "-q"},
	} {
		if code, _, stderr := mosixctl(socket, 0, append([]string{"ps"}, args...)...); code != console.ExitUsage || !strings.Contains(stderr, says) {
			t.Errorf("ps %q: status %d, %q; want %q", args, code, stderr, says)
		}
	}
}

// A script that reads the columns must get only rows, also on a terminal.
func TestPsKeepsRemarksFromScripts(t *testing.T) {
	silent := api.Process{PID: 7, Home: "n1", Where: "n2", Name: "job", Unit: "sim.service", CPUSeconds: 90061, SilentSinceUnixMS: 1}
	var format psFormat
	if err := format.Set("comm=,unit=,time="); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		rows            []api.Process
		o               psOptions
		stdout, remarks string
	}{
		{[]api.Process{silent}, psOptions{format: format}, "job  sim.service  1-01:01:01\n", "n2 has not answered"},
		{nil, psOptions{noHeaders: true}, "", "No process is listed"},
	} {
		var out, errs strings.Builder
		a := &app{&console.App{Out: &out, Err: &errs, Width: 80}}
		if err := a.printProcesses(api.Processes{Processes: tc.rows}, tc.o); err != nil || out.String() != tc.stdout || !strings.Contains(errs.String(), tc.remarks) {
			t.Errorf("%q and %q (%v), want %q and %q", &out, &errs, err, tc.stdout, tc.remarks)
		}
	}
}

// No lab has a service, so test/released cannot hold the place of this column.
func TestPsShowsInBeforeCommand(t *testing.T) {
	var out strings.Builder
	err := (&app{&console.App{Out: &out}}).printProcesses(api.Processes{Processes: []api.Process{{Unit: "a.service"}}}, psOptions{})
	if got := strings.Join(strings.Fields(out.String()), " "); err != nil || !strings.HasPrefix(got, "PID WHERE STATE CPU MEMORY USER COPY IN COMMAND ") {
		t.Errorf("%q, %v", got, err)
	}
}

func FuzzPsFormat(f *testing.F) {
	for _, seed := range []string{"pid=,comm:3=\x1b[m", "args:1 pid", "pid:-1", ",=:", psColumnNames()} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, list string) {
		var format psFormat
		if format.Set(list) != nil {
			return
		}
		table := format.table([]api.Process{{PID: 1, Command: "a\nb", Name: "\x1b"}}, false)
		for _, line := range table.Lines() {
			if line != console.Printable(line) {
				t.Errorf("-o %q prints %q", list, line)
			}
		}
	})
}
