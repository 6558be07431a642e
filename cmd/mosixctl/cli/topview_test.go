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

func TestShareInTop(t *testing.T) {
	t.Parallel()
	view := top{width: 100}
	for second, step := range []struct {
		cpu  float64
		want string
	}{{10, "-"}, {10.5, "50"}, {13, "150"}, {13, "100"}, {13, "83"}, {13, "0"}, {5, "0"}} {
		o := api.Overview{UnixMS: int64(1000 * second)}
		o.Processes = []api.Process{{PID: 7, Home: "a", Where: "a", State: api.ProcessHome, CPUSeconds: step.cpu}}
		view.show(o)
		view.arrange()
		got := ansi.Strip(strings.Join(view.processLines(1), "\n"))
		if !regexp.MustCompile(`STATE +%CPU.*\n.* home +` + step.want + ` `).MatchString(got) {
			t.Errorf("second %d: want %s in\n%s", second, step.want, got)
		}
	}
}
