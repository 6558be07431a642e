package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"

	"mosix/node/api"
)

func TestNodesInTop(t *testing.T) {
	t.Parallel()
	var view top
	view.overview.Nodes = []api.Node{
		{Name: "idle", State: api.NodeAlive, CPUs: 4, Speed: 1, MemTotalBytes: 1},
		{Name: "unknown", State: api.NodeAlive},
		{Name: "slow", State: api.NodeAlive, Load: 3, CPUs: 4, Speed: 0.5, MemTotalBytes: 1, NodeWishes: api.NodeWishes{OwnerPresent: true, Stay: true}},
		{Name: "off", State: api.NodeDead},
	}
	got := ansi.Strip(strings.Join(view.nodeLines(3), "\n"))
	if !regexp.MustCompile(`BUSY.*\noff +·+( +-){5} +dead\nslow +■+·+ +150% .* owner present, keeps its jobs\nand 2 more`).MatchString(got) {
		t.Errorf("got\n%s", got)
	}
}
