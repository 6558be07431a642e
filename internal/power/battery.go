// Package power tells whether the machine runs on battery, and when it is about to sleep or shut down.
// Its one invariant: without evidence, the machine counts as awake and on mains power.
package power

import (
	"os"
	"path/filepath"
	"strings"
)

// Supplies is where the kernel lists the power supplies.
const Supplies = "/sys/class/power_supply"

// OnBattery reports whether the machine runs on a battery or a UPS. dir is like Supplies.
func OnBattery(dir string) bool {
	entries, _ := os.ReadDir(dir) // a machine without this directory has no battery
	read := func(supply, name string) string {
		b, _ := os.ReadFile(filepath.Join(dir, supply, name)) // drivers have only some of the attributes
		return strings.TrimSpace(string(b))
	}
	var batteries, backups []string
	var socket, plugged bool
	for _, e := range entries {
		name := e.Name()
		if read(name, "scope") == "Device" {
			continue // it powers a mouse, a pen or a headset
		}
		switch kind, online := read(name, "type"), read(name, "online"); {
		case kind == "Battery" && read(name, "present") != "0":
			batteries = append(batteries, name)
		case kind == "UPS":
			backups = append(backups, name)
		case kind == "Battery":
		case kind == "Mains" && online == "1":
			return false // even if a battery discharges, as it does above its charge limit
		case online == "0":
			socket = true
		case online != "":
			plugged = true // this proves little: a USB-C port is also online while it charges a phone
		}
	}
	for _, name := range backups {
		if read(name, "status") == "Discharging" {
			return true
		}
	}
	supplied := false
	for _, name := range batteries {
		switch read(name, "status") {
		case "Discharging":
			return true
		case "Charging", "Full", "Not charging":
			supplied = true
		}
	}
	return len(batteries) > 0 && socket && !plugged && !supplied // some batteries only say Unknown
}
