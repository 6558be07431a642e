package rules

import (
	"strings"
	"testing"

	"mosix/internal/config"
	"mosix/internal/id"
)

func TestTrustedNodes(t *testing.T) {
	t.Parallel()
	const list = "f=" + trustedPath + "; printf 'n0 n1\\n# n2\\nn33\\n' >$f; chown 4711 $f; "
	for _, c := range []struct {
		script string
		node   id.Node
		fails  string
	}{
		{list, "n1", ""},
		{list + `printf '\357\273\277n1\r\n' >$f`, "n1", ""},
		{list, "n2", "echo 'n2' >>~/" + trustedPath},
		{list, "n3", "echo 'n3'"},
		{":", "a';b", `echo 'a'\'';b'`},
		{list + "chmod 666 $f", "n1", "chmod o-w"},
		{list + "chown 4712 $f", "n1", "belongs to another user"},
		{list + "chown 0 .; chmod 1777 .", "n1", "no home directory of its own"},
	} {
		f := readHomeFile(homeWith(t, c.script), trustedPath, func(f *userFile) error { return f.loadText(false) })
		err := trusts(f, c.node)
		if (err == nil) != (c.fails == "") || err != nil && !strings.Contains(err.Error(), c.fails) {
			t.Errorf("%s, node %s: %v; want %q", c.script, c.node, err, c.fails)
		}
	}
}

func FuzzTrustedNodes(f *testing.F) {
	f.Add("n0 n1 # n2\r\n", "n1")
	f.Fuzz(func(t *testing.T, text, node string) {
		err := trusts(userFile{path: "list", text: []byte(text)}, id.Node(node))
		if err == nil && (node == "" || !strings.Contains(config.Text([]byte(text)), node)) {
			t.Errorf("%q lists %q", text, node)
		}
	})
}
