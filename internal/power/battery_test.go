package power

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

func TestOnBattery(t *testing.T) {
	const (
		plugged   = "type=Mains online=1"
		unplugged = "type=Mains online=0"
		draining  = "type=Battery present=1 status=Discharging"
		unknown   = "type=Battery present=1 status=Unknown"
		mouse     = "type=Battery scope=Device online=1 status=Discharging"
	)
	for _, tc := range []struct {
		name     string
		supplies []string
		want     bool
	}{
		{"a server", nil, false},
		{"a desktop with a wireless mouse", []string{mouse}, false},
		{"a desktop with an unused USB-C port", []string{"type=USB online=0", mouse}, false},
		{"a desktop with a UPS", []string{"type=UPS online=1 status=Full"}, false},
		{"a UPS during an outage", []string{"type=UPS online=0 status=Discharging"}, true},
		{"a laptop at its desk", []string{plugged, "type=Battery status=Charging", mouse}, false},
		{"a laptop above its charge limit", []string{draining, plugged}, false},
		{"a laptop on a train", []string{unplugged, draining, mouse}, true},
		{"a laptop that charges a phone", []string{unplugged, draining, "type=USB online=1"}, true},
		{"a laptop that charges by USB-C", []string{unplugged, unknown, "type=USB online=1"}, false},
		{"a laptop with two batteries", []string{unplugged, "type=Battery status=Full", draining}, true},
		{"a battery that says nothing", []string{unplugged, unknown}, true},
		{"a battery that charges from an unlisted supply", []string{unplugged, "type=Battery status=Charging"}, false},
		{"an empty battery bay", []string{unplugged, "type=Battery present=0 status=Unknown"}, false},
	} {
		dir := filepath.Join(t.TempDir(), "power_supply")
		for i, attributes := range tc.supplies {
			supply := filepath.Join(dir, strconv.Itoa(i))
			if err := os.MkdirAll(supply, 0o700); err != nil {
				t.Fatal(err)
			}
			for a := range strings.FieldsSeq(attributes) {
				name, value, _ := strings.Cut(a, "=")
				if err := os.WriteFile(filepath.Join(supply, name), []byte(value+"\n"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got := OnBattery(dir); got != tc.want {
			t.Errorf("%s: on battery: %v", tc.name, got)
		}
	}
}
