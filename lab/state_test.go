package lab

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"mosix/internal/config"
)

func TestConfigurationHasOnlyChangedKeys(t *testing.T) {
	path := filepath.Join(t.TempDir(), "mosixd.toml")
	want := config.Default()
	want.Name, want.Cache, want.Seeds, want.Guests.User.Most, want.Memory, want.Period = "n1", false, []string{"n2"}, 3, 1<<30, 2*want.Period
	if err := writeConfig(path, want); err != nil {
		t.Fatal(err)
	}
	if got, err := config.Load(path, true); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v, %v\nwant %+v", got, err, want)
	}
	text := string(must(os.ReadFile(path)))
	for _, key := range []string{"protect", "copy_every", "max_freeze", "leave_parents"} {
		if strings.Contains(text, key) {
			t.Errorf("an agent of another release could refuse %s in\n%s", key, text)
		}
	}
}
