package admission

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

// MembersFile is the file with the last known addresses of the cluster's members, one per line. It
// is in the node's state directory.
const MembersFile = "members"

// SaveMembers writes MembersFile.
func SaveMembers(stateDir string, addresses []string) error {
	path := filepath.Join(stateDir, MembersFile)
	if err := os.WriteFile(path+".new", []byte(strings.Join(addresses, "\n")+"\n"), 0o644); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// FormerMembers reads MembersFile. It skips lines that are not an address, because the file only
// helps to find the cluster.
func FormerMembers(stateDir string) (out []netip.AddrPort) {
	b, err := os.ReadFile(filepath.Join(stateDir, MembersFile))
	if err != nil {
		return nil
	}
	for _, line := range strings.Fields(string(b)) {
		if a, err := netip.ParseAddrPort(line); err == nil {
			out = append(out, a)
		}
	}
	return out
}
