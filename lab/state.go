package lab

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/BurntSushi/toml"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/identity"
	"mosix/node/api"
	"mosix/node/sampler"
)

// validity is the lifetime of the nodes' certificates. No lab runs that long.
const validity = 10 * 365 * 24 * time.Hour

// speed measures the processor once for all nodes of this program's labs. If all agents measured it at
// the same time, they would get different results.
var speed = sync.OnceValue(sampler.Calibrate)

// writeState writes the keys, certificates and configurations of all nodes.
func (l *Lab) writeState(o Options) error {
	authority, err := identity.NewAuthority(l.AuthorityDir())
	if err != nil {
		return err
	}
	key := filepath.Join(l.Dir(), identity.ClusterKeyFile)
	if err := identity.NewClusterKey(key); err != nil {
		return err
	}
	secret, err := os.ReadFile(key)
	if err != nil {
		return err
	}
	for _, n := range l.rec.Nodes {
		if err := os.MkdirAll(l.StateDir(n.Name), 0o700); err != nil {
			return err
		}
		if err := sampler.SetSpeed(l.StateDir(n.Name), speed()); err != nil {
			return err
		}
		if err := authority.Admit(l.StateDir(n.Name), n.Name, validity); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(l.StateDir(n.Name), identity.ClusterKeyFile), secret, 0o600); err != nil {
			return err
		}
		c := l.configOf(n, o)
		if o.Configure != nil {
			o.Configure(n.Name, &c)
		}
		if err := c.Check(); err != nil {
			return fmt.Errorf("configuration of %s: %w", n.Name, err)
		}
		if err := writeConfig(l.ConfigFile(n.Name), c); err != nil {
			return err
		}
	}
	return writeJSON(filepath.Join(l.Dir(), "lab.json"), l.rec)
}

// configOf returns the configuration of n's agent, with paths as the node sees them.
func (l *Lab) configOf(n Node, o Options) config.Config {
	c := config.Default()
	c.Name = string(n.Name)
	c.StateDir = filepath.Join(nodeState, "id")
	c.RunDir = nodeRun
	c.Bind = n.Address
	for _, other := range l.rec.Nodes {
		if other.Name != n.Name {
			c.Seeds = append(c.Seeds, other.Address)
		}
	}
	c.MDNS, c.Owner = false, "none" // a person at this machine is not the owner of a lab's node
	c.Trust = config.TrustAll       // all nodes have the same users
	c.CPUs = n.CPUs
	c.Memory = config.Bytes(n.Memory)
	c.Cgroup = n.Guests
	c.ClockSkew, c.ClockDrift = config.Duration(n.ClockSkew), n.ClockDrift
	c.Policy = cmp.Or(o.Policy, c.Policy)
	c.Protect = cmp.Or(config.Protect(o.Protect), c.Protect)
	c.Period = cmp.Or(config.Duration(o.Period), c.Period)
	c.LogLevel = cmp.Or(o.LogLevel, c.LogLevel)
	return c
}

// writeConfig writes the keys of c that differ from the defaults. So the lab can
// also run an agent of another release, which refuses keys that it does not know.
func writeConfig(path string, c config.Config) error {
	defaults := config.Default()
	defaults.Name = "" // the default is the host name, which is another inside the node
	keys := map[string]any{}
	for field, value := range reflect.ValueOf(c).Fields() {
		if !reflect.DeepEqual(value.Interface(), reflect.ValueOf(defaults).FieldByIndex(field.Index).Interface()) {
			key, _, _ := strings.Cut(field.Tag.Get("toml"), ",")
			keys[key] = value.Interface()
		}
	}
	text, err := toml.Marshal(keys)
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return os.WriteFile(path, text, 0o600)
}

// WaitReady waits until all agents answer and see all nodes alive, for at most d.
func (l *Lab) WaitReady(d time.Duration, cancel <-chan struct{}) error {
	deadline := time.Now().Add(d)
	for _, n := range l.rec.Nodes {
		for {
			err := l.ready(n.Name)
			if err == nil {
				break
			}
			if errors.As(err, new(*agentGone)) {
				return err
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("the agents did not find each other within %s: %w; the log of %s's agent ends:\n%s", d, err, n.Name, tail(l.AgentLogFile(n.Name)))
			}
			select {
			case <-cancel:
				return errors.New("interrupted")
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	return nil
}

// agentGone is the error for an agent that has ended, although it should run.
type agentGone struct {
	node     id.Node
	how, log string
}

func (e *agentGone) Error() string {
	return fmt.Sprintf("the agent of %s has ended (%s); its log ends:\n%s", e.node, e.how, e.log)
}

// WaitAgent waits until the node's agent answers on its control socket, for at most d.
func (l *Lab) WaitAgent(node id.Node, d time.Duration) error {
	deadline := time.Now().Add(d)
	for {
		_, err := l.statusOf(node)
		if err == nil || errors.As(err, new(*agentGone)) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the agent of %s does not answer within %s: %w; its log ends:\n%s", node, d, err, tail(l.AgentLogFile(node)))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (l *Lab) statusOf(node id.Node) (s api.Status, err error) {
	if err = l.Get(node, "/v1/status", &s); err == nil {
		return s, nil
	}
	a, aerr := l.Agent(node)
	if aerr != nil {
		return s, aerr
	}
	if !a.Running {
		return s, &agentGone{node, cmp.Or(a.Ended, "never started"), tail(l.AgentLogFile(node))}
	}
	return s, err
}

func (l *Lab) ready(node id.Node) error {
	s, err := l.statusOf(node)
	if err != nil {
		return err
	}
	state := map[id.Node]string{}
	for _, n := range s.Nodes {
		state[n.Name] = n.State
	}
	var missing []string
	for _, n := range l.rec.Nodes {
		if state[n.Name] != "alive" {
			missing = append(missing, fmt.Sprintf("%s is %s", n.Name, cmp.Or(state[n.Name], "unknown")))
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("to %s, %s", node, strings.Join(missing, ", "))
	}
	return nil
}

// tail returns the last lines of a log, indented, for an error.
func tail(path string) string {
	const limit = 20
	b, err := os.ReadFile(path)
	if err != nil {
		return "  (" + err.Error() + ")"
	}
	lines := strings.Split(strings.TrimRight(string(b), "\n"), "\n")
	if len(lines) > limit {
		lines = lines[len(lines)-limit:]
	}
	if len(lines) == 1 && lines[0] == "" {
		return "  (the log is empty)"
	}
	return "  " + strings.Join(lines, "\n  ")
}
