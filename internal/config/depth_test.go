package config

import (
	"strings"
	"testing"
)

func TestDepthAddsUpInInlineTables(t *testing.T) {
	for text, allowed := range map[string]bool{
		"x = " + strings.Repeat("{a.a.a.a = ", 5) + "1}}}}}":         false,
		"x = [" + strings.Repeat("{a.b = 1.5, c = 2.5}, ", 50) + "]": true,
		strings.Repeat("[[rule]]\na.b = 0.5\n", 50):                  true,
		strings.Repeat("]", 50) + strings.Repeat("[", 50):            false,
	} {
		if err := checkDepth(text); (err == nil) != allowed {
			t.Errorf("%.60q: %v", text, err)
		}
	}
}
