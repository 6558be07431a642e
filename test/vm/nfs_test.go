package vm

import (
	_ "embed" // the scenes
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"mosix/internal/feature"
	"mosix/test/cluster"
	"mosix/test/soak"
)

//go:embed testdata/nfs.sh
var nfsScenes []byte

var nfsInputs = flag.String("inputs", "", "directory with further scripts NAME/run for TestHomeOnNFS; they find the home in $NFS")

const serveNFS = `install -d -o 61001 -g 61001 -m 700 /srv/home/user; mkdir -p /mnt/home
echo '/srv/home 127.0.0.1(rw,async,root_squash,no_subtree_check,fsid=7)' >/etc/exports
mkdir -p /etc/nfs.conf.d; printf '[nfsd]\ngrace-time=10\n' >/etc/nfs.conf.d/grace.conf
systemctl restart nfs-server; mount -t nfs4 127.0.0.1:/srv/home /mnt/home
if ls /mnt/home/user; then exit 1; fi
mosixctl lab up --nodes 2 --policy none`

// TestHomeOnNFS runs a lab on Debian 13, whose user has a home on the kernel's NFS server, with root_squash.
func TestHomeOnNFS(t *testing.T) {
	soak.Only(t, "qemu")
	cluster.Need(t)
	n := bootWithNFS(t)
	scene := func(name, script string) {
		t.Run(name, func(t *testing.T) {
			out, err := n.Run(`on() { mosixctl lab exec -T n1 -- bash "$@" </dev/null; }; export NFS=/mnt/home/user; exec 2>&1; ` + script)
			if t.Log(out); err != nil {
				logs, _ := n.Run("tail -n 30 /run/mosix-lab/lab/*/agent.log") // only a help
				t.Errorf("%v\n%s", err, logs)
			}
		})
	}
	scene("log_lines", `on /opt/nfs.sh log_lines
		mosixctl lab exec -T n2 -- python3 -c 'import urllib.request as r; print(r.urlopen("http://127.0.0.1:9464/metrics").read().decode())' </dev/null |
			grep 'copy_stop_seconds_count{kind="forced"} [0-9]$'`)
	for _, name := range []string{"private_program", "mapped_data", "open_files"} {
		scene(name, "on /opt/nfs.sh "+name)
	}
	if *nfsInputs != "" {
		scene("inputs", `tar -C /srv -xf /opt/inputs.tar; for x in /srv/*/run; do bash $x || failed="$failed $x"; done; echo $failed; [ -z "$failed" ]`)
	}
	scene("hang", `on /opt/nfs.sh before_hang; systemctl stop nfs-server; trap 'systemctl start nfs-server; pkill -x sleep' EXIT
		on -ec 'mosixctl migrate $(cat /tmp/here) n2 && exit 1
			sleep 999 >&- 2>&- & mosixctl migrate $! n2; mosixctl ps; mosixctl migrate $! home'`)
	scene("conda", `setpriv --reuid 61001 --regid 61001 --clear-groups sh -c 'umask 077; tar -C /srv/home/user -xf /opt/conda.tar'
		mosixctl lab down; mosixctl lab up --nodes 2 --cpus 0.3
		mosixctl lab agent n1 stop; echo 'max_freeze = "30s" # for an emulator' >>/run/mosix-lab/lab/n1/mosixd.toml; mosixctl lab agent n1 start
		on /opt/nfs.sh conda_leaves`)
	scene("conda without its host", `mosixctl lab exec -T --root n2 -- pkill -9 -x mosix-guest; on /opt/nfs.sh conda_survives`)
}

func bootWithNFS(t *testing.T) *Node {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	kernels, err := Kernels()
	feature.Unless(t, err)
	_, err = exec.LookPath("micromamba")
	feature.Unless(t, err)
	k, err := kernels[slices.IndexFunc(kernels, func(k Kernel) bool { return k.Name == "6.12.95" })].With("bridge", "veth", "af_packet", "nfsd", "nfsv4")
	must(err)
	bin, err := cluster.Programs()
	must(err)
	t.Cleanup(cluster.RemovePrograms)
	dir := t.TempDir()
	c := exec.Command("sh", "-ec", `test/vm/mkdebian bin/trixie.img trixie nfs-kernel-server,kmod,iproute2,python3
		[ -e bin/conda/bin/python ] || micromamba create -qy -p "$PWD/bin/conda" -c conda-forge python numpy
		tar -C bin -cf "$0/conda.tar" --exclude=include --exclude=share --exclude=tests --exclude=pip --exclude='*.a' --exclude='libicu*' conda
		tar -C "${1:-test/vm/testdata}" -cf "$0/inputs.tar" .
		cp --sparse=always bin/trixie.img "$0/disk"`, dir, *nfsInputs)
	c.Dir, c.Stdout, c.Stderr = "../..", os.Stdout, os.Stderr
	must(c.Run())
	n := &Node{Name: "nfs", ctx: t.Context(), options: Options{Kernel: k, Hostname: "nfs", CPU: strings.TrimSuffix(Emulated, ",-cx16") /* NumPy needs it */, MiB: 3072, Disk: filepath.Join(dir, "disk"),
		Files: map[string][]byte{"/opt/nfs.sh": nfsScenes},
		Programs: map[string]string{"/usr/local/bin/mosixd": bin + "/mosixd", "/usr/local/bin/mosixctl": bin + "/mosixctl",
			"/opt/conda.tar": dir + "/conda.tar", "/opt/inputs.tar": dir + "/inputs.tar"}}}
	must(n.PowerOn())
	t.Cleanup(func() { must(n.PowerCut()) })
	_, err = n.Run(serveNFS)
	must(err)
	return n
}
