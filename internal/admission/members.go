package admission

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"mosix/internal/replace"
)

// MembersFile is the file with the last known addresses of the cluster's members, one per line. It
// is in the node's state directory.
const MembersFile = "members"

// SaveMembers writes MembersFile.
func SaveMembers(stateDir string, addresses []string) error {
	return replace.File(filepath.Join(stateDir, MembersFile), []byte(strings.Join(addresses, "\n")+"\n"), 0o644)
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
