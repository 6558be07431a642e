package dashboards

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"

	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/units"
)

var update = flag.Bool("update", false, "write mosix.json")

func generated(t *testing.T) []byte {
	t.Helper()
	b, err := JSON()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestFileIsGenerated(t *testing.T) {
	want := generated(t)
	if *update {
		if err := os.WriteFile("mosix.json", want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile("mosix.json"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("mosix.json is not what panels.go describes; run make dashboard (%v)", err)
	}
}

// validate checks text against Grafana's schema: types, required fields, unknown fields and ranges.
func validate(text []byte) error {
	plugins.RegisterDefaultPlugins() // without them, options and queries may hold anything
	//lint:ignore SA1019 See JSON.
	var strict, d dashboard.Dashboard
	// The strict decoder reports success as an empty list of errors, and then leaves out the panels.
	if err := strict.UnmarshalJSONStrict(text); err != nil && err.Error() != "" {
		return err
	}
	if err := errors.Join(json.Unmarshal(text, &d), d.Validate()); err != nil {
		return err
	}
	// Neither decoder reports unknown fields of fieldConfig. They are missing after a round trip.
	again, err := json.Marshal(d)
	var before, after any
	if err := errors.Join(err, json.Unmarshal(text, &before), json.Unmarshal(again, &after)); err != nil {
		return err
	}
	if !reflect.DeepEqual(before, after) {
		return errors.New("the schema lacks a field of the dashboard")
	}
	return nil
}

func TestSchema(t *testing.T) {
	text := string(generated(t))
	if err := validate([]byte(text)); err != nil {
		t.Fatal(err)
	}
	for right, wrong := range map[string]string{
		`"text": "mosix",`:  ``,
		`"gridPos"`:         `"gridpos"`,
		`"w": 4`:            `"w": 25`,
		`"unit"`:            `"units"`,
		`"steps"`:           `"step"`,
		`"graphMode"`:       `"graph"`,
		`"fillOpacity": 10`: `"fillOpacity": "10"`,
		`"legendFormat"`:    `"legend"`,
	} {
		if validate([]byte(strings.Replace(text, right, wrong, 1))) == nil {
			t.Errorf("%s in place of %s passes", wrong, right)
		}
	}
}

func TestSelectsProvisionedSource(t *testing.T) {
	file, err := os.ReadFile("provisioning/datasources/mosix.yml")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(file), "- name: ")
	name, _, _ := strings.Cut(rest, "\n")
	if !strings.Contains(string(generated(t)), `"text": "`+name+`"`) {
		t.Errorf("the dashboard does not select the data source %q", name)
	}
}

// The name of a metric says what it measures. An axis must not mix bytes or seconds with counts.
func TestUnitsFitMetrics(t *testing.T) {
	for _, r := range rows {
		for _, line := range r.lines {
			for _, p := range line {
				for _, q := range p.queries {
					bytesAxis := p.unit == units.BytesIEC || p.unit == units.BytesPerSecondSI
					if p.unit != units.PercentUnit && bytesAxis != strings.Contains(q.expr, "_bytes") ||
						p.unit == units.Seconds && !strings.Contains(q.expr, "_seconds") {
						t.Errorf("%s: %s does not have the unit %s", p.title, q.expr, p.unit)
					}
				}
			}
		}
	}
}

func TestProgramsDoNotLinkTheSDK(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "mosix/cmd/...").Output()
	if err != nil || !bytes.Contains(out, []byte("mosix/cmd/mosixctl")) {
		t.Fatalf("go list -deps does not name mosixctl: %v", err)
	}
	if bytes.Contains(out, []byte("grafana-foundation-sdk")) {
		t.Error("mosixd or mosixctl links Grafana's SDK")
	}
}
