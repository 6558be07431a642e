package accept

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// desktopJob is a shell script with two busy processes. So one of them leaves a home that has one processor.
// If the variable TO names a node, the script itself sends one there.
type desktopJob struct{ name, script string }

var desktopJobs = []desktopJob{
	// An emulated link would carry the usual 94 MiB of xz for a minute, in the move and in each copy.
	{"tar | xz", `seq 1000000 >numbers
		if [ -n "$TO" ]; then export XZ_OPT=--lzma2=dict=64KiB; fi
		for n in 1 2; do tar c numbers | xz -T1 >$n.tar.xz & done
		if [ -n "$TO" ]; then sleep 1; mosixctl migrate $! $TO; fi
		wait
		for n in 1 2; do tar xOf $n.tar.xz | cmp - numbers; done`},
	// Its tasks count CPU time, so that they are as long on an emulated processor.
	{"Pool", `/usr/bin/python3 -c '
import multiprocessing, os, subprocess, time
def square(n):
    end = time.process_time() + 2
    while time.process_time() < end: sum(range(200000))
    return n * n
with multiprocessing.Pool(2) as pool:
    if os.environ["TO"]:
        worker = multiprocessing.active_children()[0]
        subprocess.run(["mosixctl", "migrate", "--alone", str(worker.pid), os.environ["TO"]], check=True)
    assert pool.map(square, range(16), 1) == [n * n for n in range(16)]'`},
}

// printCounts is a script that prints a host's arrivals, and the copies that its guests have forced.
const printCounts = `bash -ec 'exec 3<>/dev/tcp/127.0.0.1/9464; printf "GET /metrics HTTP/1.0\n\n" >&3; cat <&3' | awk '
	/direction="in",result="moved"/ { arrivals += $2 }
	/^mosix_copy_stop_seconds_count.kind="forced"/ { forced += $2 }
	END { print arrivals + 0, forced + 0 }'`

// runner runs a shell script on one node, and returns its output.
type runner func(script string) (string, error)

type hostCounts struct{ arrivals, forced int }

func countsOf(host runner) (c hostCounts, err error) {
	out, err := host(printCounts)
	if err == nil {
		_, err = fmt.Sscan(out, &c.arrivals, &c.forced)
	}
	return c, err
}

// forcedCopies runs each of desktopJobs, and returns how many copies it has forced. A command sends it to the
// node to. Without a node it must leave by itself.
func forcedCopies(home, host runner, to string) (forced []int, _ error) {
	for _, job := range desktopJobs {
		before, err := countsOf(host)
		if err != nil {
			return nil, err
		}
		if out, err := home("set -e; export TO=" + to + "\n" + job.script); err != nil {
			return nil, fmt.Errorf("%s: %w: %s", job.name, err, out)
		}
		after, err := countsOf(host)
		if err != nil {
			return nil, err
		}
		if after.arrivals == before.arrivals {
			return nil, fmt.Errorf("no process of %s has left", job.name)
		}
		forced = append(forced, after.forced-before.forced)
	}
	return forced, nil
}

// forcedInLab is forcedCopies in a new lab from up. With the policy none, the jobs leave by command.
func forcedInLab(up func(lab.Options) (*cluster.Cluster, error), policy string) ([]int, error) {
	to := ""
	if policy == "none" {
		to = "n2"
	}
	c, err := up(lab.Options{Name: fmt.Sprint("desktop-", os.Getpid()), CPUs: []float64{0.3}, Protect: "on", Policy: policy})
	if err != nil {
		return nil, err
	}
	forced, err := forcedCopies(
		func(script string) (string, error) { return c.Shell("n1", cluster.User1, script) },
		func(script string) (string, error) { return c.Shell("n2", cluster.Root, script) },
		to,
	)
	return forced, errors.Join(err, c.CheckLogs(), c.Down())
}

// compareWithBare fails if a job has forced more than twice the copies that it forces in a bare lab with that policy.
func compareWithBare(t *testing.T, forced []int, policy string) error {
	bare, err := forcedInLab(cluster.UpBare, policy)
	if err != nil {
		return fmt.Errorf("in a bare lab: %w", err)
	}
	for i, job := range desktopJobs {
		t.Logf("%s has forced %d copies, and %d in a bare lab", job.name, forced[i], bare[i])
		if forced[i] == 0 {
			err = errors.Join(err, fmt.Errorf("%s has forced no copy, so it has not used its pipes as a guest", job.name))
		}
		if forced[i] > 2*bare[i] {
			err = errors.Join(err, fmt.Errorf("%s has forced %d copies, want at most %d", job.name, forced[i], 2*bare[i]))
		}
	}
	return err
}

// TestDesktop is the scene desktop of TestSystemd, on the desktops of a lab. Here the jobs leave by themselves.
func TestDesktop(t *testing.T) {
	onlyFull(t)
	forced, err := forcedInLab(cluster.Up, "default")
	must(t, err)
	must(t, compareWithBare(t, forced, "default"))
}

// startPolkit runs polkit with PrivateNetwork=yes, as Debian 13 does. systemd then keeps a descriptor in a socket.
const startPolkit = `mkdir -p /run/systemd/system/polkit.service.d
	printf '[Service]\nPrivateNetwork=yes\n' >/run/systemd/system/polkit.service.d/network.conf
	systemctl daemon-reload; systemctl restart polkit; systemctl is-active polkit
	grep -qs '^scm_fds: [1-9]' /proc/1/fdinfo/*`

// desktop runs everyday jobs beside polkit. They leave by command: emulated machines have a link of about 20 Mbit/s,
// on which their copies cost more than they gain, so the balancer keeps them at home.
func (s *scene) desktop() error {
	configure := func(toml string) func() error {
		return func() error { return errors.Join(s.home.Configure(toml), s.host.Configure(toml)) }
	}
	compare := func() error {
		forced, err := forcedCopies(s.runInSession, s.host.Run, string(s.host.Name))
		if err != nil {
			return err
		}
		return compareWithBare(s.t, forced, "none")
	}
	return inTurn(do(s.home, startPolkit), configure("policy = 'none'"), s.pair.Ready, compare, configure(systemConfig))
}

// runInSession is the runner for a login session of home.
func (s *scene) runInSession(script string) (string, error) {
	if _, err := s.home.Run("cat >/run/job.sh <<'END'\n" + script + "\nEND\nchmod 644 /run/job.sh"); err != nil {
		return "", err
	}
	var out bytes.Buffer
	job, err := s.home.Login("timeout 10m sh /run/job.sh", &out, &s.said)
	if err != nil {
		return "", err
	}
	status, err := job.Wait()
	if err == nil && status != 0 {
		err = fmt.Errorf("status %d", status)
	}
	return out.String(), err
}
