// Package config reads the configuration files of mosixd. Its one invariant: a configuration with an
// unknown key or an invalid value is refused as a whole, and the error names the file and the key.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"mosix/internal/require"
)

// Path is the default configuration file.
const Path = "/etc/mosix/mosixd.toml"

// RulesPath is the default file with rules for commands.
const RulesPath = "/etc/mosix/rules.toml"

// Port is the default port. The packaged configuration file sets NewPort instead, because Docker
// Swarm also uses 7946 and cannot change its port.
const (
	Port    = 7946
	NewPort = 7950
)

// Values of Config.Trust.
const (
	TrustAdmitters = "admitters" // trust only the nodes that can admit machines
	TrustAll       = "all"
	TrustNone      = "none"
)

// Values of Config.Move.
const (
	MoveAll     = "all"     // the balancer moves all programs that no rule or user keeps at home
	MoveOffered = "offered" // it moves only programs that their users offer
)

// Policies lists the values of Config.Policy, as balancer.Names does.
var Policies = []string{"none", "random", "mosix", "hbd", "opportunity", "default"}

// Protect says whether a process survives the loss of its host.
type Protect string

// Values of Protect.
const (
	ProtectOn     Protect = "on"     // home keeps a copy; terminals get output at once
	ProtectStrict Protect = "strict" // another name for on
	ProtectOff    Protect = "off"    // no copies: the process is lost with its host
)

// Valid reports whether p is one of the three values.
func (p Protect) Valid() bool { return p == ProtectOn || p == ProtectStrict || p == ProtectOff }

// Config is everything an administrator can set.
type Config struct {
	Name     string `toml:"name"`      // name of this node; default: the host name
	StateDir string `toml:"state_dir"` // identity and certificate: node.key, node.cert, authority.pub, cluster.key
	RunDir   string `toml:"run_dir"`   // directory of the control socket and the locks; a reboot empties it

	Bind          string   `toml:"bind"`           // address of the network that the cluster uses; default: all
	Port          int      `toml:"port"`           // port for membership (UDP and TCP); streams use port+1 (libp2p) and port+2 (direct TLS)
	Seeds         []string `toml:"seeds"`          // host or host:port of nodes to join
	MDNS          bool     `toml:"mdns"`           // look for nodes on the local network
	Metrics       string   `toml:"metrics"`        // address of /metrics; loopback by default; "" for none
	Page          string   `toml:"page"`           // loopback address of the live page; "" for none
	Trust         string   `toml:"trust"`          // nodes whose users may give commands here: TrustAdmitters, …
	Policy        string   `toml:"policy"`         // balancing policy: none, random, mosix, hbd, opportunity, default
	Period        Duration `toml:"period"`         // interval of gossip and balancing
	CPUs          float64  `toml:"cpus"`           // capacity in processors; default: all processors of the machine, or the quota of the cgroup
	Memory        Bytes    `toml:"memory"`         // total memory to report; default: all memory of the machine, or the limit of the cgroup
	Cgroup        []string `toml:"cgroup"`         // cgroup directories for guests (v2, or one for each v1 controller); default: mosixd makes one
	Guests        Guests   `toml:"guests"`         // limits for guests
	Tags          []string `toml:"tags"`           // words for tag("…") in conditions about nodes
	Indices       string   `toml:"indices"`        // command that prints external indices, one "NAME VALUE" per line
	IndexEvery    Duration `toml:"index_every"`    // how often to run the Indices command
	Rules         string   `toml:"rules"`          // file with rules for commands; it may be missing
	UserRules     bool     `toml:"user_rules"`     // also read the rules in the home directories of users
	Move          string   `toml:"move"`           // programs that the balancer may move: MoveAll or MoveOffered
	Owner         string   `toml:"owner"`          // auto: guests leave when the owner uses the machine; none: only after mosixctl owner here
	OwnerIdle     Duration `toml:"owner_idle"`     // time after the last input until the owner counts as absent
	GuestHours    Hours    `toml:"guest_hours"`    // when the node takes guests, in local time; default: always
	SameProcessor bool     `toml:"same_processor"` // processes of this node move only to processors of its kind
	KeepAwake     bool     `toml:"keep_awake"`     // guests keep a machine on mains power from sleeping
	GuestNice     int      `toml:"guest_nice"`     // nice value of all guests together, 0 to 19
	ClockSkew     Duration `toml:"clock_skew"`     // added to every reading of the realtime clock, for tests
	ClockDrift    int      `toml:"clock_drift"`    // how fast this clock runs, in ppm above normal, for tests
	Cache         bool     `toml:"cache"`          // cache answers about files for guests here, and let hosts cache this node's answers
	Shared        []string `toml:"shared"`         // directories that all nodes have; a host reads public files in them directly
	Lease         Duration `toml:"lease"`          // how long a running guest may go without contact with its home
	MoveLease     Duration `toml:"move_lease"`     // lease of a guest during its move, until it has connected to its home
	MaxFreeze     Duration `toml:"max_freeze"`     // how long a move may stop a process
	Protect       Protect  `toml:"protect"`        // whether this node keeps copies of its processes that are away
	CopyEvery     Duration `toml:"copy_every"`     // time between two copies of a guest here; 0: the budgets decide
	LogLevel      string   `toml:"log_level"`      // debug, info, warn or error
	FaultsFile    string   `toml:"faults_file"`    // file that arms fault points, for tests

	MixedProcessors bool `toml:"mixed_processors"` // processes of this node also move to processors that can compute other results

	// LeaveParents says that the parents of a process that leaves get no page of counts.
	LeaveParents bool `toml:"leave_parents"`
	// MoveContainerRoot lets the balancer move root in a container with at most Docker's default capabilities.
	MoveContainerRoot bool `toml:"move_container_root"`
}

// Guests has the limits for guests of this node.
type Guests struct {
	Limits        // limits for all guests together
	Home   Limits `toml:"home"` // limits for all guests of one home
	User   Limits `toml:"user"` // limits for all guests of one user of one home
}

// Limits has the limits for a set of guests; 0 means no limit.
type Limits struct {
	Most   int     `toml:"most"` // maximum number of guests
	Memory Bytes   `toml:"memory"`
	CPUs   float64 `toml:"cpus"` // number of processors that the guests may keep busy
}

// Duration is a time.Duration with a text form such as "1s".
type Duration time.Duration

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	*d = Duration(v)
	if err != nil {
		return fmt.Errorf("%q is not a time: want numbers with units, such as 500ms, 10s or 1h30m", b)
	}
	return nil
}

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// Bytes is a size with a text form such as "512MiB".
type Bytes uint64

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Bytes) UnmarshalText(b []byte) error {
	v, err := ParseBytes(string(b))
	*n = Bytes(v)
	return err
}

// MarshalText implements encoding.TextMarshaler.
func (n Bytes) MarshalText() ([]byte, error) { return []byte(fmt.Sprintf("%d", uint64(n))), nil }

var size = regexp.MustCompile(`^((?:0|[1-9]\d{0,30})(?:\.(\d{1,30}))?)[\s\p{Zs}]*([A-Za-z]*)$`)

// ParseBytes reads a number of bytes with an optional binary unit in any letter case: 4096, 64KiB,
// 512mib, 1.5GiB. K, M and G mean KiB, MiB and GiB. It drops a fraction of a byte.
func ParseBytes(s string) (uint64, error) {
	m := size.FindStringSubmatch(strings.TrimSpace(s))
	if m == nil {
		return 0, fmt.Errorf("%q is not a size: want a number without commas and a unit, such as 512MiB or 1.5GiB", s)
	}
	shift, ok := require.Unit(m[3])
	switch {
	case !ok:
		return 0, fmt.Errorf("%q is not a size: the unit must be KiB, MiB, GiB or TiB", s)
	case m[2] != "" && shift == 0:
		return 0, fmt.Errorf("%q is not a size: a number with a point needs a unit, such as 1.5GiB", s)
	case len(m[2]) == 3 && m[1][0] != '0':
		return 0, fmt.Errorf("%q is not a size: the point may separate thousands; leave it out, or write two or four decimals", s)
	}
	r, _ := new(big.Rat).SetString(m[1]) // the pattern admits only numbers
	n := new(big.Int).Lsh(r.Num(), shift)
	if n.Quo(n, r.Denom()); !n.IsUint64() {
		return 0, fmt.Errorf("%q is not a size: it does not fit into 64 bits", s)
	}
	return n.Uint64(), nil
}

// Default returns the configuration that applies without a file.
func Default() Config {
	name, _ := os.Hostname()
	return Config{
		Name: name, StateDir: "/var/lib/mosix", RunDir: "/run/mosix", Port: Port, MDNS: true, Metrics: "127.0.0.1:9464", Page: "127.0.0.1:7953", Trust: TrustAdmitters,
		Policy: "default", Period: Duration(time.Second), Lease: Duration(10 * time.Minute), MoveLease: Duration(10 * time.Second), MaxFreeze: Duration(500 * time.Millisecond),
		IndexEvery: Duration(10 * time.Second), Rules: RulesPath, LogLevel: "info", Owner: "auto", OwnerIdle: Duration(5 * time.Minute), Cache: true, GuestNice: 19,
		Protect: ProtectOn, UserRules: true, Move: MoveAll,
	}
}

// isTooSmall reports whether a limit is so small that its unit was probably forgotten.
func (n Bytes) isTooSmall() bool { return n > 0 && n < 1<<20 }

const wantMemory = "want at least 1 MiB. A number without a unit is in bytes: write 8GiB, for example"

func isHostPort(s string) bool {
	_, port, err := net.SplitHostPort(s)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	return err == nil
}

func isLoopback(s string) bool {
	host, _, _ := net.SplitHostPort(s)
	return isHostPort(s) && (host == "localhost" || net.ParseIP(host).IsLoopback())
}

// Check returns an error that begins with the first key with an invalid value, or nil.
func (c Config) Check() error {
	switch {
	case c.Name == "" || len(c.Name) > 64 || strings.ContainsAny(c.Name, " \t\n/@"):
		return fmt.Errorf("name = %q: want 1 to 64 characters without spaces, / and @", c.Name)
	case c.Port < 1 || c.Port > 65533:
		return fmt.Errorf("port = %d: want 1 to 65533 (the two ports after it are used too)", c.Port)
	case c.Bind != "" && net.ParseIP(c.Bind) == nil:
		return fmt.Errorf("bind = %q: want an IP address of this machine; without this key, all addresses are used", c.Bind)
	case c.Metrics != "" && !isHostPort(c.Metrics):
		return fmt.Errorf("metrics = %q: want an address with a port, such as 127.0.0.1:9464, or \"\" for none", c.Metrics)
	case c.Page != "" && !isLoopback(c.Page):
		return fmt.Errorf("page = %q: want a loopback address with a port, such as 127.0.0.1:7953, or \"\" for none; other machines reach the page by ssh -L", c.Page)
	case !slices.Contains([]string{TrustAdmitters, TrustAll, TrustNone}, c.Trust):
		return fmt.Errorf("trust = %q: want admitters, all or none", c.Trust)
	case c.SameProcessor && c.MixedProcessors:
		return errors.New("same_processor = true, mixed_processors = true: want at most one of them")
	case c.GuestNice < 0 || c.GuestNice > 19:
		return fmt.Errorf("guest_nice = %d: want 0 to 19", c.GuestNice)
	case slices.ContainsFunc(c.Shared, func(dir string) bool { return !filepath.IsAbs(dir) || filepath.Clean(dir) == "/" }):
		return fmt.Errorf("shared = %q: want absolute paths of directories other than /", c.Shared)
	case time.Duration(c.Period) < 50*time.Millisecond:
		return fmt.Errorf("period = %s: want at least 50ms", time.Duration(c.Period))
	case time.Duration(c.MoveLease) < time.Second || time.Duration(c.Lease) < time.Duration(c.MoveLease):
		return fmt.Errorf("lease = %s, move_lease = %s: want 1s <= move_lease <= lease", time.Duration(c.Lease), time.Duration(c.MoveLease))
	case time.Duration(c.MaxFreeze) < 10*time.Millisecond:
		return fmt.Errorf("max_freeze = %s: want at least 10ms", time.Duration(c.MaxFreeze))
	case !c.Protect.Valid():
		return fmt.Errorf("protect = %q: want on, strict or off", c.Protect)
	case c.CopyEvery != 0 && time.Duration(c.CopyEvery) < 10*time.Millisecond:
		return fmt.Errorf("copy_every = %s: want at least 10ms, or 0s to let mosix decide", time.Duration(c.CopyEvery))
	case !(c.CPUs >= 0): // written this way to refuse NaN too
		return fmt.Errorf("cpus = %g: want a number of processors, or 0 for all", c.CPUs)
	case c.Memory.isTooSmall():
		return fmt.Errorf("memory = %d: %s", c.Memory, wantMemory)
	case !slices.Contains(Policies, c.Policy):
		return fmt.Errorf("policy %q is not known: want one of %s", c.Policy, strings.Join(Policies, ", "))
	case slices.ContainsFunc(c.Tags, func(t string) bool { return t == "" || len(t) > 64 || strings.ContainsAny(t, "\"'\n") }) || len(c.Tags) > 32:
		return fmt.Errorf("tags = %q: want at most 32 words of 1 to 64 characters, without quotes", c.Tags)
	case time.Duration(c.IndexEvery) < time.Second:
		return fmt.Errorf("index_every = %s: want at least 1s", time.Duration(c.IndexEvery))
	case c.Move != MoveAll && c.Move != MoveOffered:
		return fmt.Errorf("move = %q: want all or offered", c.Move)
	case c.Owner != "auto" && c.Owner != "none":
		return fmt.Errorf("owner = %q: want auto or none", c.Owner)
	case time.Duration(c.OwnerIdle) < time.Second:
		return fmt.Errorf("owner_idle = %s: want at least 1s", time.Duration(c.OwnerIdle))
	case !slices.Contains([]string{"debug", "info", "warn", "error"}, c.LogLevel):
		return fmt.Errorf("log_level = %q: want debug, info, warn or error", c.LogLevel)
	}
	return cmp.Or(c.Guests.check("guests"), c.Guests.Home.check("guests.home"), c.Guests.User.check("guests.user"))
}

func (l Limits) check(table string) error {
	switch {
	case l.Memory.isTooSmall():
		return fmt.Errorf("%s.memory = %d: %s", table, l.Memory, wantMemory)
	case l.Most < 0:
		return fmt.Errorf("%s.most = %d: want a number of guests, or 0 for no limit", table, l.Most)
	case !(l.CPUs >= 0):
		return fmt.Errorf("%s.cpus = %g: want a number of processors, or 0 for no limit", table, l.CPUs)
	}
	return nil
}

// Level returns the level that LogLevel names.
func (c Config) Level() slog.Level { return logLevels[c.LogLevel] }

var logLevels = map[string]slog.Level{"debug": slog.LevelDebug, "info": slog.LevelInfo, "warn": slog.LevelWarn, "error": slog.LevelError}

// ControlSocket is where the agent listens for mosixctl.
func (c Config) ControlSocket() string { return filepath.Join(c.RunDir, "control.sock") }
