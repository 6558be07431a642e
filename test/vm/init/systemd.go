package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"mosix/test/vm"
)

const (
	disk    = "/dev/nvme0n1"
	newRoot = "/disk"
)

// unit starts this program last, and keeps it from ending the programs of the test at a shutdown.
// From then on addresses are random as usual, except in the commands of the test.
const unit = `[Unit]
After=multi-user.target
[Service]
ExecStartPre=/usr/sbin/sysctl -q kernel.randomize_va_space=2
ExecStart=/usr/bin/setarch --addr-no-randomize ` + vm.InitOnDisk + `
KillMode=process
`

// startSystemd copies the files of the test to the disk, makes the disk the root, and executes its
// systemd. It returns only if that fails.
func startSystemd(s vm.Setup) error {
	// The kernel finds the disk in the background. The test limits the time of the boot.
	for unix.Access(disk, unix.F_OK) != nil {
		time.Sleep(10 * time.Millisecond)
	}
	if err := os.Mkdir(newRoot, 0o755); err != nil {
		return err
	}
	if err := unix.Mount(disk, newRoot, "ext4", 0, ""); err != nil {
		return fmt.Errorf("mount %s: %w", disk, err)
	}
	if err := copyFiles(); err != nil {
		return err
	}
	for name, text := range map[string]string{
		".updated":                       "", // saves the time of ldconfig: see systemd-update-done(8)
		"hostname":                       s.Hostname + "\n",
		"systemd/system/vm-init.service": unit,
		"systemd/system/vm-init.target":  "[Unit]\nRequires=multi-user.target vm-init.service\nAllowIsolate=yes\n",
	} {
		if err := os.WriteFile(filepath.Join(newRoot, "etc", name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if err := os.Chdir(newRoot); err != nil {
		return err
	}
	if err := unix.Mount(".", "/", "", unix.MS_MOVE, ""); err != nil {
		return fmt.Errorf("make the disk the root: %w", err)
	}
	if err := unix.Chroot("."); err != nil {
		return err
	}
	return fmt.Errorf("start systemd: %w", unix.Exec("/sbin/init", []string{"/sbin/init", "--unit=vm-init.target"}, nil))
}

// copyFiles copies the content of vm.DiskFiles to the disk. It replaces the files of an earlier boot.
func copyFiles() error {
	return filepath.Walk(vm.DiskFiles, func(from string, fi fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		to := newRoot + strings.TrimPrefix(from, vm.DiskFiles)
		if fi.IsDir() {
			return os.MkdirAll(to, 0o755)
		}
		b, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		return os.WriteFile(to, b, fi.Mode())
	})
}
