package repo_test

import (
	"hash/crc32"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"mosix/internal/config"
)

var tomlKey = regexp.MustCompile("`toml:\"([a-z_]+)\"`")

// docs/configuration.md explains every configuration key, and packaging/mosixd.toml shows all but those
// that only tests use.
func TestManualListsEveryKey(t *testing.T) {
	inRoot(t)
	code := readFile(t, "internal/config/config.go")
	manual := readFile(t, "docs/configuration.md")
	packaged := readFile(t, "packaging/mosixd.toml")
	keys := tomlKey.FindAllStringSubmatch(code, -1)
	if len(keys) == 0 {
		t.Fatal("internal/config/config.go has no toml tags that this test recognises")
	}
	for _, k := range keys {
		if !strings.Contains(manual, "| `"+k[1]+"` |") {
			t.Errorf("docs/configuration.md does not explain the key %s", k[1])
		}
		forTests := k[1] == "clock_skew" || k[1] == "clock_drift" || k[1] == "faults_file"
		if regexp.MustCompile(`(?m)^#.*\b`+k[1]+` = `).MatchString(packaged) == forTests {
			t.Errorf("packaging/mosixd.toml must show the key %s unless only tests use it (it is for tests: %t)", k[1], forTests)
		}
	}
}

func TestManualListsWhatAReloadApplies(t *testing.T) {
	inRoot(t)
	_, list, _ := strings.Cut(readFile(t, "docs/configuration.md"), "A reload applies these keys")
	list, _, _ = strings.Cut(list, ".")
	for _, k := range tomlKey.FindAllStringSubmatch(readFile(t, "internal/config/config.go"), -1) {
		if listed := strings.Contains(list, "`"+k[1]+"`"); listed != config.Reloadable(k[1]) {
			t.Errorf("docs/configuration.md says that a reload applies %s: %t; the code differs", k[1], listed)
		}
	}
}

// rpm leaves a .rpmnew file beside an edited mosixd.toml whenever the packaged one changes.
func TestInstalledConfigurationNeverChanges(t *testing.T) {
	inRoot(t)
	if sum := crc32.ChecksumIEEE([]byte(readFile(t, "packaging/etc.toml"))); sum != 0x6666e376 {
		t.Errorf("packaging/etc.toml has changed (CRC %#x): show new keys in packaging/mosixd.toml", sum)
	}
}

// Every make target that a document names exists and has a description.
func TestDocumentedTargets(t *testing.T) {
	inRoot(t)
	makefile := readFile(t, "Makefile")
	target := regexp.MustCompile("(?m)(?:^    |`)(?:sudo )?make ([a-z][a-z-]*)")
	for _, p := range append(manualPages(t), "README.md", "CONTRIBUTING.md") {
		for _, m := range target.FindAllStringSubmatch(readFile(t, p), -1) {
			if !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(m[1]) + `:.*## `).MatchString(makefile) {
				t.Errorf("%s mentions make %s, but the Makefile has no such target with a description", p, m[1])
			}
		}
	}
}

// Each decision has its own number, because texts refer to it by number, and a line in the index.
func TestDecisionsAreNumbered(t *testing.T) {
	inRoot(t)
	files, err := filepath.Glob("docs/decisions/[0-9]*.md")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	index := readFile(t, "docs/decisions/README.md")
	seen := map[string]string{}
	for _, f := range files {
		name := filepath.Base(f)
		number, _, _ := strings.Cut(name, "-")
		if seen[number] != "" {
			t.Errorf("%s and %s have the same number", seen[number], f)
		}
		seen[number] = f
		if number == "0000" {
			continue
		}
		head, _, _ := strings.Cut(readFile(t, f), "\n")
		title, ok := strings.CutPrefix(head, "# "+number+": ")
		if !ok {
			t.Errorf("%s begins with %q, want \"# %s: \" and a title", f, head, number)
		}
		if line := "| [" + number + "](" + name + ") | " + title + " | "; ok && !strings.Contains(index, line) {
			t.Errorf("docs/decisions/README.md needs a line that begins with %q", line)
		}
	}
}
