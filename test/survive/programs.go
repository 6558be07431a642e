package survive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"

	"mosix/internal/id"
	"mosix/internal/procfs"
)

// Program is real software with an input for some seconds.
type Program struct {
	Name     string
	Packages string // of Debian
	probe    string // fails if the packages are missing
	comm     string // name of the process that computes
	size     int    // $N in the commands

	prepare, run, result string // shell commands; only run is timed
}

// Programs lists them.
var Programs = []Program{
	{"xz", "xz-utils", "xz -V", "xz", 900_000,
		"seq $N >plain", "xz -6 -T1 -c plain >packed", "sha256sum packed"},
	{"lammps", "lammps", "command -v lmp", "lmp", 700,
		"", "lmp -var steps $N -in $TESTDATA/in.melt >screen", "grep -hE '^ +[0-9]+ +[-0-9.]+ +' screen log.lammps; sha256sum atoms"},
	{"java", "default-jdk-headless", "javac -version", "java", 10,
		"javac -d . $TESTDATA/Churn.java", "java -Xmx512m Churn $N >out", "cat out"},
	{"r", "r-base-core", "command -v Rscript", "R", 35,
		"", "Rscript --vanilla $TESTDATA/bootstrap.R $N", "cat result"},
	{"numpy", "python3-numpy", Python + " -c 'import numpy'", "python3", 120,
		"", Python + " $TESTDATA/stencil.py $N >out", "cat out; sha256sum plate.npy"},
	{"ffmpeg", "ffmpeg", "command -v ffmpeg", "ffmpeg", 130,
		"", "ffmpeg -nostdin -f lavfi -i testsrc2=s=1280x720 -frames $N -c:v libx264 -threads 2 -bitexact film.mp4 2>log", "sha256sum film.mp4"},
	{"c++", "g++", "command -v g++", "cc1plus", 4,
		"", "g++ -std=c++17 -O2 -DCOUNT=$N -c $TESTDATA/templates.cc", "sha256sum templates.o"},
}

// Installed returns an error that names the packages if this machine lacks the program.
func (p Program) Installed() error {
	if exec.Command("sh", "-c", p.probe).Run() != nil {
		return fmt.Errorf("%s is missing: install %s", p.Name, p.Packages)
	}
	return nil
}

// Outcome is the result of a run of a program.
type Outcome struct {
	Result string
	Took   time.Duration
	CPU    time.Duration // of a run at home
	Sent   int           // moves to the host
}

// Trip says what happens to a program.
type Trip struct {
	Scale float64       // factor for the size of the input
	Host  id.Node       // "": it stays at home
	Blows []Blow        // Kill or Power; it moves to the host again after each but the last
	After time.Duration // CPU time on the host before each blow
}

// startUp is the CPU time that a program uses at home before it moves.
const startUp = 300 * time.Millisecond

// Run runs a program on n1.
func (s *Site) Run(ctx context.Context, p Program, t Trip) (o Outcome, err error) {
	dir, err := s.newDir("n1")
	if err != nil {
		return o, err
	}
	defer os.RemoveAll(dir.path)
	ctx, cancel := context.WithTimeout(ctx, time.Duration(max(t.Scale, 1)*float64(3*Patience)))
	defer cancel()
	dir.as.Env = append(dir.as.Env, fmt.Sprintf("N=%.0f", t.Scale*float64(p.size)))
	shell := func(line string) (string, error) {
		out, err := s.CommandContext(ctx, "n1", dir.as, "sh", "-ec", line).CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("%s: %w\n%s", line, err, out)
		}
		return string(out), nil
	}
	if _, err := shell(p.prepare); err != nil {
		return o, err
	}
	running, ended := context.WithCancel(ctx)
	var (
		failed error
		took   time.Duration
	)
	done := make(chan struct{})
	go func() {
		began := time.Now()
		_, failed = shell(p.run)
		took = time.Since(began)
		ended()
		close(done)
	}()
	process, found := s.awaitCPU(running, "n1", startUp, func(q Process) bool { return q.Comm == p.comm })
	switch {
	case !found:
		err = fmt.Errorf("no process %s has computed for %v", p.comm, startUp)
	case t.Host == "":
		for Sleep(running, 50*time.Millisecond) {
			if st, err := procfs.Default.Stat(process.PID); err == nil {
				o.CPU = st.CPU()
			}
		}
	default:
		o.Sent, err = s.escort(running, process.Inner, t)
	}
	<-done
	if err = errors.Join(failed, err); err != nil {
		return o, fmt.Errorf("%w\n%s", err, s.says("n1", process.Inner))
	}
	o.Took = took
	o.Result, err = shell(p.result)
	return o, err
}

// awaitCPU waits until a matching process of node has used so much CPU time, or ctx ends.
func (s *Site) awaitCPU(ctx context.Context, node id.Node, cpu time.Duration, match func(Process) bool) (Process, bool) {
	for Sleep(ctx, 20*time.Millisecond) {
		for _, p := range s.Processes(node) {
			if match(p) && p.CPU() >= cpu {
				return p, true
			}
		}
	}
	return Process{}, false
}

// escort keeps a process on the trip's host, and deals the blows. ctx ends with the process.
func (s *Site) escort(ctx context.Context, pid int, t Trip) (sent int, err error) {
	blows := t.Blows
	for ctx.Err() == nil && (len(t.Blows) == 0 || len(blows) > 0) {
		if err := s.send(ctx, pid, t.Host); err != nil {
			if sent > 0 && len(blows) == 0 && ctx.Err() != nil {
				break // it came home to end
			}
			return sent, err
		}
		sent++
		away, back := context.WithCancel(ctx)
		go func() {
			for Sleep(away, 250*time.Millisecond) && s.where(pid) != "n1" {
			}
			back()
		}()
		if len(blows) > 0 {
			if _, there := s.awaitCPU(away, t.Host, t.After, func(p Process) bool { return p.Guest() && p.Inner == pid }); there {
				if blows[0] == Kill {
					s.killGuest(t.Host, pid)
				} else if err = s.PowerOff(t.Host); err == nil {
					<-away.Done()
					err = s.PowerOn(t.Host)
				}
				blows = blows[1:]
			}
		}
		if err != nil {
			return sent, err
		}
		<-away.Done()
	}
	return sent, nil
}

// Same runs a program at home, and again while it loses its host twice. The results must be equal.
func (s *Site) Same(ctx context.Context, p Program) error {
	if err := p.Installed(); err != nil {
		return err
	}
	want, err := s.Run(ctx, p, Trip{Scale: 1})
	if err != nil {
		return fmt.Errorf("undisturbed: %w", err)
	}
	before, err := s.takeovers()
	if err != nil {
		return err
	}
	trip := Trip{Scale: 1, Host: "n2", Blows: []Blow{Kill, Power}, After: want.CPU / 6}
	got, err := s.Run(ctx, p, trip)
	if err != nil {
		return err
	}
	if got.Result != want.Result || strings.TrimSpace(want.Result) == "" {
		return wrongf("the result is\n%s\nand undisturbed\n%s", got.Result, want.Result)
	}
	after, err := s.takeovers()
	if err == nil && after-before < len(trip.Blows) {
		err = fmt.Errorf("%d takeovers after %d moves, want %d", after-before, got.Sent, len(trip.Blows))
	}
	return err
}
