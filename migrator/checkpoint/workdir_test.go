package checkpoint

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

func TestCrowdedWorkdirIsRefusedAtOnce(t *testing.T) {
	dir := t.TempDir()
	for i := range maxWorkdirNames {
		if err := os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w := Workdir{Path: Text(dir)}
	all, err := w.List()
	if !errors.Is(err, errors.ErrUnsupported) || len(all) > 0 {
		t.Errorf("List has examined %d entries: %v", len(all), err)
	}
}
