package accept

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"mosix/lab"
	"mosix/test/cluster"
)

// weakening has the changes to one source file of the seccomp filter that let openat through to the
// host. Each old text must occur exactly once.
var weakening = [][2]string{
	{"if c == Guest {\n\t\t\treturn allow", "if c == Guest || r.Nr == 257 {\n\t\t\treturn allow"},
	{"if rows[i].canBe(Guest) && ", "if (rows[i].canBe(Guest) || rows[i].Nr == 257) && "},
}

// weakAgent builds an agent whose filter allows one call too many. The source files do not change.
func weakAgent(t *testing.T, dir string) string {
	root, err := cluster.ModuleRoot()
	must(t, err)
	source := filepath.Join(root, "homeproxy", "filter.go")
	text, err := os.ReadFile(source)
	must(t, err)
	changed := string(text)
	for _, w := range weakening {
		if strings.Count(changed, w[0]) != 1 {
			t.Fatalf("%s does not contain %q exactly once: adapt the variable weakening", source, w[0])
		}
		changed = strings.Replace(changed, w[0], w[1], 1)
	}
	weak, overlay := filepath.Join(dir, "filter.go.weak"), filepath.Join(dir, "overlay.json")
	plan, err := json.Marshal(map[string]map[string]string{"Replace": {source: weak}})
	must(t, err)
	must(t, errors.Join(os.WriteFile(weak, []byte(changed), 0o600), os.WriteFile(overlay, plan, 0o600)))
	agent := filepath.Join(dir, "mosixd")
	command(t, "go", "build", "-overlay", overlay, "-o", agent, "./cmd/mosixd")
	return agent
}

// weakened makes sure that the hostile guest finds a hole in the filter if there is one.
func weakened(t *testing.T, files []string) error {
	agent := weakAgent(t, t.TempDir())
	bin, err := cluster.Programs()
	if err != nil {
		return err
	}
	l, err := cluster.Desktops(lab.Options{
		Name: fmt.Sprintf("weak-%d", os.Getpid()), Nodes: 2, Policy: "none", Bind: files, Mosixd: agent, Mosixctl: filepath.Join(bin, "mosixctl"),
	})
	if err != nil {
		return err
	}
	c := &cluster.Cluster{Lab: l}
	_, found := attack(t, c, 1, "some", "0")
	if err := c.Down(); err != nil {
		return err
	}
	if found == nil || !strings.Contains(found.Error(), "leak: ") {
		return fmt.Errorf("the hostile guest did not notice a filter that allows openat: %v", found)
	}
	t.Logf("a filter that lets openat through is noticed, by %d findings", strings.Count(found.Error(), "leak: "))
	return nil
}
