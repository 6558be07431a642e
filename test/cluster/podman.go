package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"mosix/internal/id"
	"mosix/internal/stub"
	"mosix/internal/tracer"
)

// Podman begins a shell command for rootless Podman. A lab has no systemd.
const Podman = "env XDG_RUNTIME_DIR=/run/user/$(id -u) podman --log-level error --runtime runc --cgroup-manager cgroupfs --events-backend file "

// PodmanRun is Podman with the verb run. In a lab, a container with a network of its own cannot mount /sys.
const PodmanRun = Podman + "run --network host "

// HasEngines returns an error if this machine lacks a program that PreparePodman or Sandbox needs.
func HasEngines() (err error) {
	for _, program := range []string{"podman", "runc", "newuidmap", "bwrap"} {
		_, missing := exec.LookPath(program)
		err = errors.Join(err, missing)
	}
	return err
}

// PreparePodman lets User1 of node run Podman.
func (c *Cluster) PreparePodman(node id.Node) error {
	_, err := c.Shell(node, Root, "rm -f /etc/subuid /etc/subgid; echo user1:200000:65536 | tee /etc/subuid >/etc/subgid; install -d -o user1 -m 700 /run/user/$(id -u user1)")
	return err
}

// Sandbox returns a command that runs a program in new user and PID namespaces, with the seccomp filter of a
// real container of Podman, or of Docker with MOSIX_TEST_ENGINE=docker. It starts much faster than such a
// container. flags are further ones for bwrap.
func (c *Cluster) Sandbox(node id.Node, flags string) ([]string, error) {
	const file = "/tmp/container.bpf"
	launcher := []string{"sh", "-c", "exec bwrap --unshare-user --unshare-pid --dev-bind / / --seccomp 9 " + flags + ` "$@" 9<` + file, "sh"}
	if _, err := c.Shell(node, User1, "test -s "+file); err == nil {
		return launcher, nil
	}
	filter, err := c.containerFilter(node)
	if err != nil {
		return nil, err
	}
	save := c.Command(node, User1, "sh", "-c", "cat >"+file)
	save.Stdin = bytes.NewReader(filter)
	return launcher, save.Run()
}

// sleepInContainer starts a container, and returns the PID of its process.
func (c *Cluster) sleepInContainer(node id.Node) (string, error) {
	const root = "mkdir empty && ln -s usr/lib usr/lib64 empty && "
	if os.Getenv("MOSIX_TEST_ENGINE") == "docker" {
		return c.Shell(node, Root, `containerd --root /tmp/c --state /run/c --address /run/c.sock >/dev/null 2>&1 &
			dockerd --containerd /run/c.sock --data-root /tmp/d --cgroup-parent /mosix-lab.`+c.Name()+`/docker --bridge=none \
				--iptables=false --ip6tables=false --ip-forward=false --ip-masq=false >/dev/null 2>&1 &
			timeout 120 sh -c 'until docker version; do sleep 0.5; done' >/dev/null 2>&1; cd /tmp
			`+root+`tar cC empty . | docker import - job >&2 &&
			docker inspect -f {{.State.Pid}} $(docker run -d --network none --user 1000 -v /usr:/usr:ro job /usr/bin/sleep inf)`)
	}
	if err := c.PreparePodman(node); err != nil {
		return "", err
	}
	return c.Shell(node, User1, root+PodmanRun+"-d --pidfile pid -v /usr:/usr:ro --rootfs $PWD/empty /usr/bin/sleep inf >&2 && cat pid")
}

func (c *Cluster) containerFilter(node id.Node) (program []byte, err error) {
	out, err := c.sleepInContainer(node)
	if err != nil {
		return nil, err
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(out))
	if pid, err = c.HostPID(node, pid); err != nil {
		return nil, err
	}
	err = tracer.With(pid, stub.Load(), func(p *tracer.Process) error {
		t, err := p.Seize(pid)
		if err != nil {
			return err
		}
		f, err := t.Filter()
		if len(f.Programs()) != 1 {
			return errors.Join(fmt.Errorf("a container has %d filters", len(f.Programs())), err)
		}
		program = f.Programs()[0]
		return t.Release()
	})
	return program, err
}
