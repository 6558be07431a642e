package save

import (
	"testing"

	"mosix/migrator/checkpoint"
)

func TestEachKindHasASaver(t *testing.T) {
	for _, row := range checkpoint.Kinds {
		if (row.Is == nil) != (savers[row.Kind] == nil) {
			t.Errorf("%s is recognised but not saved, or the reverse", row.Kind)
		}
	}
}
