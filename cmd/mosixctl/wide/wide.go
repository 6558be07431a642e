// Package wide tells the tools of a command how many workers the cluster can run, for mosixctl run
// --wide: by variables, by wrappers on PATH, and by a jobserver. Its one invariant: no process of
// this package stays between the command and its parent or its children.
package wide

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"mosix/cmd/mosixctl/wide/plan"
)

const (
	// CountVariable has the count, for the user's scripts. If the user sets it, it is the count.
	CountVariable = "MOSIX_NPROC"
	// runVariable describes the run to its wrappers, as COUNT:R,W:DIRECTORY.
	runVariable = "MOSIX_WIDE"
	makeFlags   = "MAKEFLAGS"
)

// countVariables size pools of processes. OpenMP and BLAS read none of them.
var countVariables = []string{CountVariable, "PYTHON_CPU_COUNT", "PYTEST_XDIST_AUTO_NUM_WORKERS", "MC_CORES"}

// The files in the directory of a jobserver.
const (
	offerFile  = "offer"  // the FIFO with the free tokens
	returnFile = "return" // the FIFO through which make and cargo return tokens
	beginFile  = "begin"  // a socket, to which each new build connects
)

// firstDescriptor is above the descriptors that scripts use.
const firstDescriptor = 50

// beginPatience is how long a new build waits for the jobserver.
const beginPatience = 5 * time.Second

// Run is one mosixctl run --wide.
type Run struct {
	Count       int
	Dir         string // the directory of its jobserver; empty if it has none
	descriptors string // as in plan.Jobserver
}

// Current returns the run that this process belongs to.
func Current() (Run, bool) { return parseRun(os.Getenv(runVariable)) }

func parseRun(text string) (Run, bool) {
	fields := strings.SplitN(text, ":", 3)
	count, err := strconv.Atoi(fields[0])
	if err != nil || count < 1 || len(fields) != 3 {
		return Run{}, false
	}
	return Run{Count: count, descriptors: fields[1], Dir: fields[2]}, true
}

func (r Run) export() error {
	return os.Setenv(runVariable, fmt.Sprintf("%d:%s:%s", r.Count, r.descriptors, r.Dir))
}

func (r Run) jobserver() plan.Jobserver {
	return plan.Jobserver{Count: r.Count, Descriptors: r.descriptors, FIFO: filepath.Join(r.Dir, offerFile)}
}

// Enter gives this process the environment and the descriptors that the command must inherit.
func (r Run) Enter() error {
	err := errors.Join(r.export(), installWrappers(r.Dir))
	for _, name := range countVariables {
		err = errors.Join(err, r.setDefault(name))
	}
	chosen := plan.SetsJobs(os.Getenv(makeFlags)) || plan.SetsJobs(os.Getenv("GNUMAKEFLAGS"))
	if err != nil || chosen || !r.announceBuild() {
		return err
	}
	return r.join()
}

// setDefault sets a variable to the count, unless it has a value.
func (r Run) setDefault(name string) error {
	if os.Getenv(name) != "" {
		return nil
	}
	return os.Setenv(name, strconv.Itoa(r.Count))
}

// announceBuild tells the jobserver that a build starts, and waits until it has adjusted the tokens.
// It reports whether the jobserver has answered.
func (r Run) announceBuild() bool {
	if r.Dir == "" {
		return false
	}
	conn, err := net.Dial("unix", filepath.Join(r.Dir, beginFile))
	if err != nil {
		return false
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(beginPatience)); err != nil {
		return false
	}
	_, err = io.Copy(io.Discard, conn)
	return err == nil
}

// join puts the jobserver into MAKEFLAGS. It opens the FIFOs if a parent has not passed them on.
func (r Run) join() error {
	flags := r.jobserver().Leave(os.Getenv(makeFlags))
	oldRead, oldWrite, _ := strings.Cut(r.descriptors, ",")
	read, err := inheritable(filepath.Join(r.Dir, offerFile), oldRead)
	if err != nil {
		return err
	}
	write, err := inheritable(filepath.Join(r.Dir, returnFile), oldWrite)
	if err != nil {
		return err
	}
	r.descriptors = read + "," + write
	return errors.Join(r.export(), os.Setenv(makeFlags, r.jobserver().Join(flags)))
}

// leave takes the jobserver out of MAKEFLAGS.
func (r Run) leave() error {
	flags := r.jobserver().Leave(os.Getenv(makeFlags))
	if flags == "" {
		return os.Unsetenv(makeFlags)
	}
	return os.Setenv(makeFlags, flags)
}

// inheritable returns the number of a descriptor for a FIFO that survives execve: old, or a new one.
func inheritable(path, old string) (string, error) {
	if sameFile(path, "/proc/self/fd/"+old) {
		return old, nil
	}
	fd, err := openFIFO(path, 0)
	if err != nil {
		return "", err
	}
	defer syscall.Close(fd)
	high, _, errno := syscall.Syscall(syscall.SYS_FCNTL, uintptr(fd), syscall.F_DUPFD, firstDescriptor)
	if errno != 0 {
		return "", fmt.Errorf("duplicate the descriptor of %s: %w", path, errno)
	}
	return strconv.Itoa(int(high)), nil
}

// openFIFO opens both ends of a FIFO. So no reader sees its end, and no writer gets SIGPIPE.
func openFIFO(path string, flags int) (int, error) {
	fd, err := syscall.Open(path, syscall.O_RDWR|syscall.O_CLOEXEC|flags, 0)
	if err != nil {
		return 0, fmt.Errorf("open %s: %w", path, err)
	}
	return fd, nil
}

func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}
