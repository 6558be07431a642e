package usage

import (
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

func TestIgnoredDropInIsNamed(t *testing.T) {
	cluster.Parallel(t)
	root := userOn(t, cluster.Start(t, lab.Options{Name: "ignored", Nodes: 1, Policy: "none"}), "n1").root()
	root.run("cd " + lab.Root + "/state; mkdir -p conf.d; touch conf.d/hours.conf")
	const want = `conf.d/hours.conf is ignored, because its name does not end in .toml`
	root.expect("mosixctl agent reload", 0, want)
	root.expect("mosixctl doctor --json || true", 0, want)
}
