package unit

import (
	"strings"
	"testing"

	"mosix/internal/procfs"
)

const (
	someSets = "@default\n    # System calls that are always permitted\n    futex\n\n@network-io\n    sendto\n\n@process\n    kill\n\n@system-service\n    @default\n    @network-io\n    @process\n"
	fragment = "# /etc/systemd/system/a.service\n[Unit]\nProtectClock=yes\n\n[Service]\n"
	dropIn   = "\n\n# /run/b.conf\n[Service]\n"
	inUnit   = " in /etc/systemd/system/a.service"
)

func TestBlame(t *testing.T) {
	t.Parallel()
	const service = "/system.slice/a.service"
	for _, c := range []struct{ cgroup, lines, call, want string }{
		{service, "User=a\nDynamicUser=yes\n#PrivateDevices=yes", "", "DynamicUser=yes" + inUnit},
		{service + "/worker", "DynamicUser=yes\nProtectClock=on" + dropIn + "LockPersonality=1", "", "DynamicUser=yes, ProtectClock=on" + inUnit + ", LockPersonality=1 in /run/b.conf"},
		{service, "DynamicUser=yes\nSystemCallFilter=~kill" + dropIn + "DynamicUser=No\nSystemCallFilter=", "", ""},
		{service, "DynamicUser=yes", "kill", ""}, // the program has forbidden it
		{service, "SystemCallFilter=@system-service\nSystemCallFilter=~@process\nSystemCallFilter=~@network-io", "kill", "SystemCallFilter=~@process" + inUnit},
		{service, "SystemCallFilter=@system-service\nSystemCallFilter=~@process", "sendto", ""},
		{service, "SystemCallFilter=read \\\n  write\nSystemCallFilter=@process", "sendto", "SystemCallFilter=read write" + inUnit},
		{service, "SystemCallFilter=read", "futex", ""},
		{service, "SystemCallFilter=~kill:EPERM", "kill", "SystemCallFilter=~kill:EPERM" + inUnit},
		{service, "SystemCallFilter=~@process" + dropIn + "SystemCallFilter=kill", "kill", ""},
		{service, "SystemCallLog=~@process", "futex", "SystemCallLog=~@process" + inUnit},
		{service, "SystemCallLog=@process", "futex", ""},
		{"/machine.slice/box.scope" + service, "DynamicUser=yes", "", ""},
		{"/user.slice/user-7.slice/user@7.service/app.slice/a.service", "DynamicUser=yes", "", "systemctl --user cat a.service shows whether its unit sets the filter"},
	} {
		got := blame([]procfs.Cgroup{{Path: "/"}, {Path: c.cgroup}}, c.call, func(command string, args ...string) string {
			return map[string]string{"systemctl cat -- a.service": fragment + c.lines + "\n", "systemd-analyze syscall-filter": someSets}[command+" "+strings.Join(args, " ")]
		})
		if strings.TrimPrefix(strings.TrimPrefix(got, "forbidden by "), "its unit sets a filter with ") != c.want {
			t.Errorf("%s, call %q:\n%s\ngot  %s\nwant %s", c.cgroup, c.call, c.lines, got, c.want)
		}
	}
}

func FuzzLines(f *testing.F) {
	f.Add(fragment+"DynamicUser=yes"+dropIn+"SystemCallFilter=~@process \\\n @a\n", someSets+"@a\n  @a\n")
	f.Fuzz(func(t *testing.T, cat, sets string) {
		lines := filterLines(cat)
		if text := describe(lines) + describe(forbidding(lines, "sendto", parseSets(sets))); strings.Contains(text, "\n") {
			t.Errorf("more than one line: %q", text)
		}
	})
}
