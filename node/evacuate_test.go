package node

import (
	"testing"
	"time"

	"mosix/node/api"
)

func TestDaemonsAreNoJobs(t *testing.T) {
	for _, c := range []struct {
		p      api.Process
		daemon bool
	}{
		{api.Process{PID: 1, Name: "init", CPUSeconds: 3}, true},
		{api.Process{PID: 900, Name: "systemd", CPUSeconds: 3}, true}, // the manager of a user
		{api.Process{PID: 200, Name: "dbus-daemon", Unit: "dbus.service", CPUSeconds: 3}, true},
		{api.Process{PID: 300, Name: "render", Unit: "render.service", CPUSeconds: 3000}, false},
		{api.Process{PID: 400, Name: "python3", CPUSeconds: 3}, false}, // a notebook that waits for its user
	} {
		if got := isDaemon(c.p, time.Hour); got != c.daemon {
			t.Errorf("%+v: daemon %t, want %t", c.p, got, c.daemon)
		}
	}
}
