// Package cluster starts a real cluster for tests. It builds mosixd and mosixctl, creates a lab,
// and uses both programs as a user does, by commands and their JSON. Its one invariant: it knows of
// an agent only what a command or the control socket returns, so a test that passes here passes for
// a user.
package cluster

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/lab"
	"mosix/node/api"
)

// BinEnv is an environment variable with a directory that contains mosixd and mosixctl. If it is
// empty, Programs builds them.
const BinEnv = "MOSIX_BIN"

var programs struct {
	sync.Mutex
	dir string
	tmp bool
}

// Programs returns the directory with mosixd and mosixctl. It builds them once per test program.
func Programs() (string, error) {
	programs.Lock()
	defer programs.Unlock()
	if programs.dir != "" {
		return programs.dir, nil
	}
	if d := os.Getenv(BinEnv); d != "" {
		d, err := filepath.Abs(d)
		programs.dir = d
		return d, err
	}
	root, err := ModuleRoot()
	if err != nil {
		return "", err
	}
	dir, err := os.MkdirTemp("", "mosix-bin-")
	if err != nil {
		return "", err
	}
	c := exec.Command("go", "build", "-o", dir, "./cmd/mosixd", "./cmd/mosixctl")
	c.Dir = root
	c.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := c.CombinedOutput(); err != nil {
		os.RemoveAll(dir)
		return "", fmt.Errorf("build mosixd and mosixctl: %w\n%s", err, out)
	}
	programs.dir, programs.tmp = dir, true
	return dir, nil
}

// RemovePrograms removes what Programs has built. Call it at the end of TestMain.
func RemovePrograms() {
	programs.Lock()
	defer programs.Unlock()
	if programs.tmp {
		os.RemoveAll(programs.dir)
	}
	programs.dir, programs.tmp = "", false
}

// ModuleRoot returns the directory of go.mod.
func ModuleRoot() (string, error) {
	_, file, _, ok := runtime.Caller(0)
	if !filepath.IsAbs(file) { // built with -trimpath
		file, _ = filepath.Abs("go.mod") // "" without a working directory
	}
	for dir := filepath.Dir(file); ok && dir != "/" && dir != "."; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
	}
	return "", errors.New("found no directory with go.mod: run the test from a checkout of the sources")
}

// Cluster is a lab for a test.
type Cluster struct {
	*lab.Lab
	unprotected bool

	mu       sync.Mutex
	expected []string // see ExpectErrors
}

// faults is the path of the faults file inside every node.
const faults = lab.Root + "/state/faults"

// Up creates a lab of Desktops whose agents read a faults file (see Arm). They protect their guests, as mosixd
// does by default. A test that sets o.Protect to "off" says why.
func Up(o lab.Options) (*Cluster, error) { return up(o, Desktops) }

// UpBare is like Up, but its nodes are as empty as those of mosixctl lab up.
func UpBare(o lab.Options) (*Cluster, error) { return up(o, lab.Up) }

func up(o lab.Options, start func(lab.Options) (*lab.Lab, error)) (*Cluster, error) {
	bin, err := Programs()
	if err != nil {
		return nil, err
	}
	if o.Name == "" {
		o.Name = fmt.Sprintf("test-%d", os.Getpid())
	}
	o.Mosixctl, o.Mosixd = filepath.Join(bin, "mosixctl"), cmp.Or(o.Mosixd, filepath.Join(bin, "mosixd"))
	o.Protect = cmp.Or(o.Protect, os.Getenv("MOSIX_TEST_PROTECT"))
	every, err := time.ParseDuration(cmp.Or(os.Getenv("MOSIX_TEST_COPY_EVERY"), "0"))
	if err != nil {
		return nil, fmt.Errorf("MOSIX_TEST_COPY_EVERY: %w", err)
	}
	configure := o.Configure
	o.Configure = func(node id.Node, c *config.Config) {
		c.FaultsFile, c.CopyEvery = faults, config.Duration(every)
		c.Cache = os.Getenv("MOSIX_TEST_CACHE") != "off"
		if configure != nil {
			configure(node, c)
		}
	}
	l, err := start(o)
	if err != nil {
		return nil, err
	}
	return &Cluster{Lab: l, unprotected: o.Protect == string(config.ProtectOff)}, nil
}

// Protects reports whether lab.Options.Protect and MOSIX_TEST_PROTECT have left protection on.
func (c *Cluster) Protects() bool { return !c.unprotected }

// User1 is the ordinary user for test processes.
var User1 = lab.As{User: lab.DefaultUser}

// Root is root of a node.
var Root = lab.As{User: "root"}

// Shell runs a shell line in node.
func (c *Cluster) Shell(node id.Node, as lab.As, line string) (string, error) {
	out, err := c.Command(node, as, "sh", "-c", line).Output()
	return strings.TrimSpace(string(out)), err
}

// Mosixctl runs a command of mosixctl in node and decodes its JSON output into into, whatever the
// exit status is.
func (c *Cluster) Mosixctl(node id.Node, as lab.As, into any, args ...string) error {
	cmd := c.Command(node, as, "mosixctl", append(args, "--json")...)
	var out, complaints bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &complaints
	err := cmd.Run()
	if jerr := json.Unmarshal(out.Bytes(), into); jerr != nil {
		return fmt.Errorf("mosixctl %s in %s printed %q, which is no valid JSON (%w); %w; stderr: %s",
			strings.Join(args, " "), node, out.String(), jerr, errOr(err), strings.TrimSpace(complaints.String()))
	}
	return nil
}

func errOr(err error) error {
	if err == nil {
		return errors.New("exit status 0")
	}
	return err
}

// Migrate runs mosixctl migrate in node.
func (c *Cluster) Migrate(node id.Node, as lab.As, pid int, to string, more ...string) (api.MigrateResult, error) {
	var r api.MigrateResult
	err := c.Mosixctl(node, as, &r, append([]string{"migrate", fmt.Sprint(pid), to}, more...)...)
	return r, err
}

// Process returns the row of "mosixctl ps -a" in node for the home PID pid.
func (c *Cluster) Process(node id.Node, pid int) (api.Process, error) {
	var ps api.Processes
	if c.Get(node, "/v1/processes?all=1", &ps) != nil { // it starts no program, but takes only short and quick answers
		if err := c.Mosixctl(node, Root, &ps, "ps", "-a"); err != nil {
			return api.Process{}, err
		}
	}
	for _, p := range ps.Processes {
		if int(p.PID) == pid && p.Home == node {
			return p, nil
		}
	}
	return api.Process{}, fmt.Errorf("mosixctl ps -a in %s does not list process %d", node, pid)
}

// Arm writes the faults file of node's agent (see package fault), and clears the record of reached
// points.
func (c *Cluster) Arm(node id.Node, lines ...string) error {
	path := c.faultsFile(node)
	if err := os.RemoveAll(path + ".hits"); err != nil {
		return err
	}
	if len(lines) == 0 {
		return os.RemoveAll(path)
	}
	if err := os.WriteFile(path+".new", []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Disarm removes the faults file, but keeps the record of reached points.
func (c *Cluster) Disarm(node id.Node) error { return os.RemoveAll(c.faultsFile(node)) }

func (c *Cluster) faultsFile(node id.Node) string {
	return filepath.Join(c.Dir(), string(node), filepath.Base(faults))
}

// Hit reports whether node's agent has reached point since Arm.
func (c *Cluster) Hit(node id.Node, point string) bool {
	b, err := os.ReadFile(c.faultsFile(node) + ".hits")
	return err == nil && strings.Contains("\n"+string(b), "\n"+point+" ")
}
