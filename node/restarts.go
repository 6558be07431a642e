package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"mosix/internal/config"
	"mosix/internal/id"
	"mosix/internal/keeper"
	"mosix/internal/kern"
	"mosix/internal/procfs"
	"mosix/migrator/thaw"
	"mosix/node/api"
	"mosix/node/control"
)

// This file does the steps of mosixctl restart that need root (decisions 0042 and 0049).

// askersProcess opens /proc/PID, if that process is the asker's. The result never leads to a later one.
func askersProcess(asker control.Asker, pid id.HomePID) (*os.Root, error) {
	dir, err := os.OpenRoot(procfs.Default.Path(int(pid)))
	if err != nil {
		return nil, fmt.Errorf("process %d: %w", pid, control.ErrNoProcess)
	}
	if st, err := dir.Stat("."); err != nil || st.Sys().(*syscall.Stat_t).Uid != asker.UID {
		dir.Close()
		return nil, fmt.Errorf("%w: process %d is not yours", control.ErrForbidden, pid)
	}
	return dir, nil
}

// NextPID implements control.Jobs. Every user can reach any free PID by creating enough processes, so this
// gives no new right.
func (jc *jobCommands) NextPID(_ context.Context, asker control.Asker, req api.NextPID) (api.NextPID, error) {
	if req.In != 0 {
		dir, err := askersProcess(asker, req.In)
		if err != nil {
			return api.NextPID{}, err
		}
		defer dir.Close()
		return api.NextPID{}, kern.InPIDNamespace(int(req.In), func() error {
			if _, err := dir.Stat("stat"); err != nil { // the namespace may be that of a later process
				return err
			}
			return keeper.SetNextPID(req.PID)
		})
	}
	was, err := swapNextPID(req.PID)
	return api.NextPID{PID: was}, err
}

// swapNextPID makes next the next PID in the agent's namespace, and returns the one that would have been next.
func swapNextPID(next id.HomePID) (id.HomePID, error) {
	kern.SpareThreads()
	f, err := kern.OpenLastPID()
	if err != nil {
		return 0, err
	}
	defer f.Close()
	text, err := os.ReadFile(kern.LastPIDPath)
	if err != nil {
		return 0, err
	}
	last, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return 0, fmt.Errorf("%s: %w", kern.LastPIDPath, err)
	}
	_, err = fmt.Fprint(f, next-1)
	if errors.Is(err, syscall.EINVAL) {
		return 0, fmt.Errorf("%w: pid = %d: want a number up to kernel.pid_max", control.ErrInvalid, next)
	}
	return id.HomePID(last + 1), err
}

// ShiftClocks implements control.Jobs. The kernel refuses a time namespace in which a process has run.
func (jc *jobCommands) ShiftClocks(_ context.Context, asker control.Asker, req api.ClockShift) (none struct{}, err error) {
	dir, err := askersProcess(asker, req.PID)
	if err != nil {
		return none, err
	}
	defer dir.Close()
	if err := dir.WriteFile("timens_offsets", thaw.ClockOffsets(req.Monotonic, req.Boottime), 0); err != nil {
		return none, fmt.Errorf("%w: process %d: %w", control.ErrInvalid, req.PID, err)
	}
	return none, nil
}

// opener has the files with keeper.Opener. It needs a mount of its own, because /run is usually nosuid.
type opener struct {
	mu   sync.Mutex
	made bool // only when a restart needs them
}

// Opener implements control.Jobs.
func (jc *jobCommands) Opener(context.Context, control.Asker, struct{}) (api.Opener, error) {
	const sysAdmin = "\x01\x00\x00\x02" + "\x00\x00\x20\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" // cap_sys_admin=ep
	o, dir := &jc.opener, openerDir(jc.conf)
	o.mu.Lock()
	defer o.mu.Unlock()
	paths := api.Opener{Path: filepath.Join(dir, "opener"), Clocks: filepath.Join(dir, "clock-opener")}
	write := func(path string, ownPIDs bool) error {
		syscall.ForkLock.RLock() // a child that has the file open would make it busy
		defer syscall.ForkLock.RUnlock()
		return cmp.Or(os.WriteFile(path, keeper.Opener(ownPIDs), 0o555), os.Chmod(path, 0o555), syscall.Setxattr(path, "security.capability", []byte(sysAdmin), 0))
	}
	if !o.made {
		err := cmp.Or(os.MkdirAll(dir, 0o755), syscall.Mount("mosix", dir, "tmpfs", syscall.MS_NODEV, "size=32k,mode=755"))
		if err == nil {
			err = cmp.Or(write(paths.Path, true), write(paths.Clocks, false))
		}
		if err != nil {
			removeOpener(jc.conf)
			return api.Opener{}, fmt.Errorf("make %s: %w", paths.Path, err)
		}
		o.made = true
	}
	return paths, nil
}

func openerDir(conf config.Config) string { return conf.ControlSocket() + ".restart" }

// removeOpener also removes those of agents that have crashed.
func removeOpener(conf config.Config) {
	const noFollow = 8
	for syscall.Unmount(openerDir(conf), syscall.MNT_DETACH|noFollow) == nil {
	}
	_ = syscall.Rmdir(openerDir(conf)) // it is usually missing
}
