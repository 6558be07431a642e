package cluster

import (
	"slices"
	"testing"
)

func TestUnexpectedErrors(t *testing.T) {
	const lost, other = "level=ERROR msg=\"its host was lost\"\n", "level=ERROR msg=other\n"
	const log = "level=WARN msg=late\n" + lost + other
	if got := unexpectedErrors(log, nil); !slices.Equal(got, []string{lost, other}) {
		t.Errorf("with no expected error: %q", got)
	}
	if got := unexpectedErrors(log, []string{"was lost"}); !slices.Equal(got, []string{other}) {
		t.Errorf("with one expected error: %q", got)
	}
}
