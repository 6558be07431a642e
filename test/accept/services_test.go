package accept

import (
	"fmt"
	"strings"
)

// hardened are the properties of the unit in the scene services.
const hardened = "DynamicUser=yes PrivateDevices=yes SystemCallFilter=@system-service RestrictAddressFamilies=AF_UNIX MemoryDenyWriteExecute=yes " +
	"CPUQuota=20% MemoryMax=100M StandardInput=file:/run/box.in StandardOutput=truncate:/run/box.out"

// services moves the program box of test/contain as a hardened service. Each restriction must hold on the host.
func (s *scene) services() error {
	lines := 0
	ask := func(command, answer string) func() error {
		lines++
		last := fmt.Sprintf("sed -n %dp /run/box.out", lines)
		return func() error {
			return inTurn(do(s.home, "echo "+command+" >/run/box.in"), awaits(s.home, last, "."), prints(s.home, last, "^"+answer+"$"))
		}
	}
	group := "/sys/fs/cgroup/mosix-" + string(s.host.Name) + "/*/"
	const states = "ps -L -o stat= -C box | cut -c1 | xargs"
	return inTurn(
		do(s.home, "mkfifo /run/box.in; systemd-run -u writer sh -c 'exec sleep inf 1<>/run/box.in'; systemd-run -u box -p "+strings.ReplaceAll(hardened, " ", " -p ")+" box"),
		ask("handled", "handled 0"), s.pair.Ready, do(s.home, "mosixctl migrate box.service "+string(s.host.Name)),
		prints(s.host, "cat "+group+"cpu.max "+group+"memory.max", `^4000 20000\n121634816$`),
		ask("call 41 2 1", "EAFNOSUPPORT"), ask("call 41 1 1", "ok"), ask("executable", "EPERM"), ask("open /dev/kmsg", "ENOENT"), ask("spin", "ok"),
		awaits(s.host, "sed -n 's/^nr_throttled //p' "+group+"cpu.stat", `^[1-9]`),
		do(s.home, "systemctl freeze box"), awaits(s.host, states, `T$`), do(s.home, "systemctl thaw box"), awaits(s.host, states, `R$`),
		ask("handled", "handled 0"), prints(s.home, "mosixctl ps --name box", string(s.host.Name)+` +away .* box\.service`),
		do(s.home, "echo call 161 >/run/box.in"), awaits(s.home, "systemctl show -P ExecMainStatus box", `^31$`), // chroot
		do(s.home, "systemctl stop writer; systemctl reset-failed box; rm /run/box.in"),
	)
}
