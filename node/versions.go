package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"mosix/gossip/peer"
	"mosix/internal/id"
	"mosix/internal/image"
	"mosix/internal/leftover"
	"mosix/internal/protocol"
	"mosix/node/api"
	"mosix/node/membership"
)

// This file keeps agents of different versions apart. They are members of one cluster, and nothing more.

// crossesVersions reports whether agents of different versions exchange the request op. Such a request and
// its answer may only gain fields. A relayed command is part of the documented API.
func crossesVersions(op string) bool { return membership.Answers(op) || op == opRelay }

// stateOf returns a value for api.Node.State.
func stateOf(m peer.Member) string {
	if m.State == peer.Alive && m.OtherVersion {
		return api.NodeOtherVersion
	}
	return string(m.State)
}

// sayOtherVersion returns a sentence about nodes whose agents have another version than this one.
func (cl *cluster) sayOtherVersion(nodes ...id.Node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, string(n))
	}
	return fmt.Sprintf("No process moves between %s and %s, because their versions of mosix differ; install the same release on all nodes.",
		cl.name, strings.Join(names, ", "))
}

// otherVersions returns the live nodes that have another version.
func (cl *cluster) otherVersions() (nodes []id.Node) {
	for _, m := range cl.peer.Members() {
		if stateOf(m) == api.NodeOtherVersion {
			nodes = append(nodes, m.Name)
		}
	}
	return nodes
}

// versionRefusals refuses moves to these nodes, which have another version.
func (cl *cluster) versionRefusals(nodes ...id.Node) image.Refusals {
	if len(nodes) == 0 {
		return nil
	}
	return image.Refusals{{What: api.NodeOtherVersion, Why: cl.sayOtherVersion(nodes...)}}
}

func (cl *cluster) versionWarnings() []api.Warning {
	nodes := cl.otherVersions()
	if len(nodes) == 0 {
		return nil
	}
	return []api.Warning{{What: api.WarnVersion, Text: cl.sayOtherVersion(nodes...)}}
}

// versionFile is in the run directory, and has the version of the last agent that has started since the boot.
const versionFile = "version"

// refuseOtherRegions fails if an agent of another version has left processes, which only such an agent can serve.
// A user can forge the region of their own process. So it does not look if the last agent had this version.
func refuseOtherRegions(runDir string) error {
	path := filepath.Join(runDir, versionFile)
	own := strconv.Itoa(protocol.Version) + "\n"
	last, _ := os.ReadFile(path) // it is missing after a boot, and after an agent of release 0.5
	if string(last) == own {
		return nil
	}
	left, err := leftover.Find()
	if err != nil {
		return err
	}
	left = slices.DeleteFunc(left, func(p leftover.Process) bool { return p.Version == protocol.Version })
	if len(left) > 0 {
		return fmt.Errorf("another version of mosixd has left processes that this one cannot serve: %s. "+
			"Run that version again until they are at home, or end them with kill -9", leftover.List(left))
	}
	if err := os.MkdirAll(runDir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(own), 0o644)
}
