package cli

import (
	"os"
	"testing"
	"testing/fstest"

	"mosix/internal/config"
)

// TestSetName: the configuration has the new name afterwards, however it had the old one.
func TestSetName(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, text := range []string{"", "#name = ''\n", "#name = ''\nname = 'old'\n", " \"name\"='old'\r\n", "[guests]\nmost = 1\n"} {
		if err := os.WriteFile("mosixd.toml", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := setName("mosixd.toml", "new"); err != nil {
			t.Fatal(err)
		}
		if c, err := config.Load("mosixd.toml", true); err != nil || c.Name != "new" {
			t.Errorf("%q: the name is %q, %v", text, c.Name, err)
		}
	}
}

func TestSetNameInADropIn(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.CopyFS(".", fstest.MapFS{"mosixd.toml": {}, "conf.d/name.toml": {Data: []byte("name = 'old'\n")}}); err != nil {
		t.Fatal(err)
	}
	if err := setName("mosixd.toml", "new"); err != nil {
		t.Fatal(err)
	}
	if c, err := config.Load("mosixd.toml", true); err != nil || c.Name != "new" {
		t.Errorf("the name is %q, %v", c.Name, err)
	}
}

func TestPastedToken(t *testing.T) {
	t.Parallel()
	for _, pasted := range []string{"mosix-abc", "\ufeffmosix-abc", "  sudo mosixctl cluster join mosix-abc"} {
		got := pastedToken([]byte(pasted))
		if got != "mosix-abc" {
			t.Errorf("the token in %q is %q", pasted, got)
		}
	}
}
