package require

import (
	"strings"
	"testing"
)

func TestDoubts(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"cpu >= 4":                       "did you mean cpus?",
		"CPUS >= 4":                      "did you mean cpus?",
		"laod < 1":                       "did you mean load?",
		"mem_total > 1GiB":               "did you mean memtotal?",
		"memory > 1GiB":                  "did you mean mem?",
		"mem >= 8":                       "mem is compared with 8 bytes",
		"load < 1 && (4096 <= memtotal)": "memtotal is compared with 4096 bytes",
		"gpus >= 1 && temperature < 70":  "",
		"mem >= 8GiB || mem > 512KiB":    "",
		"mem > 0 && mem >= 8589934592":   "",
		"mem >= 8 * 1GiB":                "",
		"memtotal / mem < 2":             "",
	} {
		e, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(e.Doubts(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
}

func TestUnitsAsPeopleTypeThem(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"1.5GiB", "1.5 GiB", "1.5gib", "1.5\u00a0GB", "1536 m"} {
		if e, err := Parse("mem == " + text + " && true"); err != nil || !e.Holds(Node{Numbers: map[string]float64{"mem": 3 << 29}}) {
			t.Errorf("%s is not 1.5 GiB: %v", text, err)
		}
	}
}
