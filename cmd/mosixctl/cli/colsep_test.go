package cli

import (
	"strings"
	"testing"
)

func TestWrongSeparatorOnlyWarns(t *testing.T) {
	t.Parallel()
	out, errs, status := inShell(t, runWithoutAgent, `$P -j1 --colsep , echo {1} {2} ::: 'a;1'`)
	if out != "a;1\n" || status != 0 || !strings.Contains(errs, "mosixctl: warning: all inputs have semicolons") {
		t.Errorf("status %d, output %q, errors %q", status, out, errs)
	}
}
