package order

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/test/order/stays"
	"mosix/test/soak"
)

// oldFault is a paragraph of testdata/faults.txt, by the first words of its lines.
type oldFault map[string]string

// eachFault runs a subtest for each fault that has the key.
func eachFault(t *testing.T, key string, test func(*testing.T, oldFault)) {
	for _, text := range strings.Split(read(t, "testdata/faults.txt"), "\n\n")[1:] {
		f := oldFault{}
		for line := range strings.Lines(text) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			f[key] = strings.NewReplacer(`\n`, "\n", `\t`, "\t").Replace(value)
		}
		if f[key] != "" {
			t.Run(strings.Fields(text)[0], func(t *testing.T) { test(t, f) })
		}
	}
}

// overlay returns the flag with which go builds the product with the fault.
func (f oldFault) overlay(t *testing.T) string {
	path, _ := filepath.Abs("../../" + f["file:"])
	text, dir := read(t, path), t.TempDir()
	if n := strings.Count(text, f["-"]); n != 1 {
		t.Fatalf("%s has %q %d times: adapt testdata/faults.txt", path, f["-"], n)
	}
	for name, content := range map[string]string{
		"/patched.go":   strings.Replace(text, f["-"], f["+"], 1),
		"/overlay.json": fmt.Sprintf(`{"Replace": {%q: %q}}`, path, dir+"/patched.go"),
	} {
		if err := os.WriteFile(dir+name, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return "-overlay=" + dir + "/overlay.json"
}

func goOutput(env string, args ...string) string {
	c := exec.Command("go", args...)
	c.Dir, c.Env = "../..", append(os.Environ(), "CGO_ENABLED=0", env)
	out, _ := c.CombinedOutput() // the callers judge the text
	return string(out)
}

func TestPatchesApply(t *testing.T) {
	eachFault(t, "file:", func(t *testing.T, f oldFault) { f.overlay(t) })
}

// TestFaults: fresh seeds find each fault, and its kept script shows it.
func TestFaults(t *testing.T) {
	soak.Only(t, "faults")
	eachFault(t, "file:", func(t *testing.T, f oldFault) {
		name := filepath.Base(t.Name())
		if f["rare:"] == "" {
			f.search(t, name)
		}
		if !f.hasScript() {
			return
		}
		out := goOutput("", "test", f.overlay(t), "-vet=off", "-count=1", "-run=TestScripts", "./test/order", "-scripts", "testdata/"+name+".script")
		if !strings.Contains(out, "--- FAIL: TestScripts") {
			t.Errorf("its script no longer shows the fault; run this test with -rewrite:\n%s", out)
		}
	})
}

// search lets 60,000 fresh seeds find the fault. They take about a minute on an idle processor.
func (f oldFault) search(t *testing.T, name string) {
	out := goOutput("MOSIX_SOAK_DURATION=9m", "test", f.overlay(t), "-vet=off", "-count=1", "-v", "-run=TestFreshSeeds", "./test/order", "-most-seeds=60000")
	found := regexp.MustCompile(`found: broken.*|\d+ seeds in .*`).FindAllString(out, -1)
	t.Log(found)
	if len(found) != 2 {
		t.Fatalf("not found:\n%s", out)
	}
	if _, rest, ok := strings.Cut(out, "-run Stays -stay "); ok {
		seed, err := strconv.ParseUint(strings.Fields(rest)[0], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		tryStay(t, seed, stays.Observer{}) // it passes without the fault
		return
	}
	text := strings.Join(regexp.MustCompile(`(protect|thread\d|steps): .*\n`).FindAllString(out, -1), "")
	s, err := Parse(text)
	if err != nil || s.Run(Observer{}) != nil {
		t.Fatalf("this script also fails without the fault (%v):\n%s", err, text)
	}
	if *rewrite && f.hasScript() {
		if err := os.WriteFile("testdata/"+name+".script", []byte("# "+f[name]+"\n"+text), 0o644); err != nil {
			t.Error(err)
		}
	}
}

// hasScript is false for a fault of a stay, whose runs have only seeds.
func (f oldFault) hasScript() bool { return !strings.HasPrefix(f["file:"], "migrator/") }

// TestFaultsInClusters: the models do not invent these faults.
func TestFaultsInClusters(t *testing.T) {
	soak.Only(t, "faults")
	feature.NeedLab(t)
	eachFault(t, "cluster:", func(t *testing.T, f oldFault) {
		bin := t.TempDir()
		pkg, test, _ := strings.Cut(f["cluster:"], " ")
		if out := goOutput("", "build", f.overlay(t), "-trimpath", "-o", bin+"/", "./cmd/mosixd", "./cmd/mosixctl"); out != "" {
			t.Fatal(out)
		}
		out := goOutput("MOSIX_BIN="+bin, "test", "-count=1", "-run=^"+test+"$", pkg)
		if t.Logf("%.600s", out); !strings.Contains(out, "--- FAIL: "+test) {
			t.Error("the test passes with the fault")
		}
	})
}
