package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"mosix/internal/cgroup"
	"mosix/internal/id"
	"mosix/internal/procfs"
	"mosix/internal/replace"
)

// Root holds one directory per lab.
const Root = "/run/mosix-lab"

// DefaultName is the default name of a lab.
const DefaultName = "lab"

// Paths on a node.
const (
	nodeBin    = Root + "/bin"
	nodeState  = Root + "/state"
	machineEtc = Root + "/etc" // the machine's /etc
	nodeRun    = "/run/mosix"
)

// The ordinary users of a node. Their UIDs are outside the ranges that distributions use for users,
// services and containers.
const (
	DefaultUser = "user1"
	User1ID     = 61001
	User2ID     = 61002
)

// maxNodes is the maximum number of nodes. Their addresses are 10.77.0.1 to 10.77.0.254.
const maxNodes = 254

// leastMemory is the smallest memory limit with which a node can run programs.
const leastMemory = 16 << 20

// Node describes a node. lab.json has these descriptions.
type Node struct {
	Name      id.Node       `json:"name"`
	Address   string        `json:"address"`
	CPUs      float64       `json:"cpus,omitempty"`         // CPU quota; 0: none
	Memory    uint64        `json:"memory_bytes,omitempty"` // memory limit; 0: none
	ClockSkew time.Duration `json:"clock_skew_ns,omitempty"`
	// ClockDrift is how fast the agent's clock runs, in ppm above normal.
	ClockDrift int          `json:"clock_drift_ppm,omitempty"`
	Guests     []string     `json:"guest_cgroups,omitempty"` // cgroup directories below which the agent makes guests' groups
	Users      []cgroup.Dir `json:"user_cgroups,omitempty"`  // cgroups of the programs that Command starts
}

// record is the content of lab.json.
type record struct {
	Name    string    `json:"name"`
	Created time.Time `json:"created"`
	Policy  string    `json:"policy,omitempty"`
	Nodes   []Node    `json:"nodes"`
}

// initRecord is the content of init.json. Start distinguishes the init from a later process with
// the same PID.
type initRecord struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // field 22 of /proc/PID/stat, in clock ticks since boot
}

var validName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,31}$`)

func checkName(name string) error {
	if !validName.MatchString(name) {
		return fmt.Errorf("lab name %q: want 1 to 32 letters, digits, dots, dashes and underscores, the first a letter or digit", name)
	}
	return nil
}

func labDir(name string) string                { return filepath.Join(Root, name) }
func nodeDir(name string, node id.Node) string { return filepath.Join(Root, name, string(node)) }
func initSocket(name string, node id.Node) string {
	return filepath.Join(nodeDir(name, node), "init.sock")
}
func initRecFile(name string, node id.Node) string {
	return filepath.Join(nodeDir(name, node), "init.json")
}
func initLogFile(name string, node id.Node) string {
	return filepath.Join(nodeDir(name, node), "init.log")
}

// checkRoot returns an error if this program does not run as root.
func checkRoot() error {
	if os.Geteuid() != 0 {
		return errors.New("a lab needs root, because it makes namespaces, mounts, network devices and cgroups: run the command again with sudo")
	}
	return nil
}

// writeJSON replaces path atomically, so a reader never sees an incomplete file.
func writeJSON(path string, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return replace.File(path, append(b, '\n'), 0o600)
}

func readJSON(path string, v any) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	if err := json.Unmarshal(b, v); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}

// alive reports whether the init of r is running. When it has ended, so have all processes in its
// PID namespace. A zombie with more than one thread is still running: only its first thread has
// ended.
func (r initRecord) alive() bool {
	st, err := procfs.Default.Stat(r.PID)
	return err == nil && st.Start == r.Start && (st.Threads > 1 || st.State != 'Z' && st.State != 'X')
}

// kill kills the init, and so all processes in its PID namespace. It never kills a later process
// with the same PID.
func (r initRecord) kill() error {
	p, err := os.FindProcess(r.PID) // holds a pidfd, so the PID cannot be reused unnoticed
	if err != nil {
		return err
	}
	defer p.Release()
	if !r.alive() {
		return nil
	}
	if err := p.Signal(syscall.SIGKILL); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill process %d: %w", r.PID, err)
	}
	return nil
}

// readInit reads the init.json of a node. ok is false if its init was never started.
func readInit(name string, node id.Node) (r initRecord, ok bool, err error) {
	err = readJSON(initRecFile(name, node), &r)
	if errors.Is(err, fs.ErrNotExist) {
		return r, false, nil
	}
	return r, err == nil, err
}
