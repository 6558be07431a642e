package config

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// writeTree writes a main file and drop-ins, and returns the path of the main file.
func writeTree(t *testing.T, main string, dropIns map[string]string) string {
	t.Helper()
	path := write(t, main)
	if err := os.Mkdir(DropInDir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range dropIns {
		if err := os.WriteFile(filepath.Join(DropInDir(path), name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return path
}

func TestDropIns(t *testing.T) {
	files := map[string]string{
		"10-site.toml": "port = 2\ntags = ['site']\nname = 'n1'\n[guests.user]\ncpus = 2",
		"20-desk.toml": "port = 3\nseeds = []\nguests = { user = { most = 3 } }\nprotect = 'off'",
		"9-late.toml":  "port = 4", // names are compared as text
	}
	for _, leftover := range strings.Fields("z.toml~ .z.toml.swp .#z.toml #z.toml# z.toml.dpkg-old z.toml.rpmnew z.toml.bak README") {
		files[leftover] = "not TOML"
	}
	path := writeTree(t, "port = 1\ntags = ['a', 'b']\nseeds = ['n2']\nprotect = 'overridden'\n[guests]\nmost = 8", files)
	want := Default()
	want.Name, want.Port, want.Tags, want.Seeds, want.Protect = "n1", 4, []string{"site"}, []string{}, ProtectOff
	want.Guests = Guests{Limits: Limits{Most: 8}, User: Limits{Most: 3, CPUs: 2}}
	if got, err := Load(path, true); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
	for key, want := range map[string]string{"name": "10-site.toml", "move": "mosixd.toml"} {
		if file, err := FileOf(path, key); err != nil || filepath.Base(file) != want {
			t.Errorf("%s belongs in %s, %v; want %s", key, file, err, want)
		}
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if got, err := Load(path, false); err != nil || got.Port != 4 {
		t.Errorf("without a main file: port %d, %v", got.Port, err)
	}
}

func TestErrorsNameFileAndLine(t *testing.T) {
	for text, want := range map[string]string{
		"\nowner_idle = 5":            `a.toml: line 2: owner_idle: `,
		"\nmvoe = 'all'":              `a.toml: line 2: key "mvoe"`,
		"\rMove = 'none'":             `a.toml: line 2: move = "none"`,
		"\npolicy = 'best'":           `a.toml: line 2: policy "best"`,
		"\nmove_lease = '2h'":         `a.toml: line 2: lease = 1h0m0s, move_lease = 2h0m0s`,
		"[guests.home]\nmemory = 8":   `a.toml: line 2: guests.home.memory = 8`,
		"\nguests = { most = -1 }":    `a.toml: line 2: guests.most = -1`,
		"move = 'all'\n[guests]\n\n5": `a.toml: line 4: `,
	} {
		_, err := Load(writeTree(t, "name = 'n1'\nmove = 'all'\nlease = '1h'", map[string]string{"a.toml": text, "b.toml": "port = 9\nguests = { cpus = 1 }"}), true)
		if err == nil || !strings.Contains(err.Error(), "conf.d/"+want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}

func TestDropInsThatCannotBeUsed(t *testing.T) {
	path := writeTree(t, "name = 'n1'", map[string]string{"a.toml": ""})
	link := filepath.Join(DropInDir(path), "gone.toml")
	if err := os.Symlink("/no/such/file", link); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path, false); err == nil || !strings.Contains(err.Error(), link) {
		t.Errorf("a dangling link: %v", err)
	}
	if err := os.Chmod(filepath.Dir(path), 0o777); err != nil {
		t.Fatal(err)
	}
	if _, err := Load(path, true); err == nil || !strings.Contains(err.Error(), "every user") {
		t.Errorf("conf.d in a directory like /tmp: %v", err)
	}
}

func TestReload(t *testing.T) {
	old, next := Default(), Default()
	next.Move, next.Guests.User.Most, next.Port, next.Seeds = MoveOffered, 2, 9, []string{}
	want := old
	want.Move, want.Guests = next.Move, next.Guests
	got, applied, waiting := old.Reload(next)
	if !reflect.DeepEqual(got, want) || !slices.Equal(applied, []string{"guests", "move"}) || !slices.Equal(waiting, []string{"port"}) {
		t.Errorf("applied %q, waiting %q: %+v", applied, waiting, got)
	}
}
