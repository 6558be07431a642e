package procfs

import (
	"errors"
	"os"

	"mosix/internal/kern"
)

// OrAsOwner calls do. If that is denied, it calls it again with the rights of process pid: NFS with root_squash
// takes root for nobody.
func (fs FS) OrAsOwner(pid int, do func() error) error {
	err := do()
	if !errors.Is(err, kern.EACCES) {
		return err
	}
	st, gone := fs.Status(pid)
	if gone != nil {
		return err
	}
	return kern.AsUser(st.UID.FS, st.GID.FS, st.Groups, do)
}

// ReopenFor is kern.Reopen for a file that process pid uses.
func (fs FS) ReopenFor(pid int, handle *os.File) (f *os.File, err error) {
	err = fs.OrAsOwner(pid, func() (err error) {
		f, err = kern.Reopen(handle)
		return err
	})
	return f, err
}

// OpenFor opens a file that process pid uses, for reading.
func (fs FS) OpenFor(pid int, path string) (*os.File, error) {
	handle, err := kern.Handle(path)
	if err != nil {
		return nil, err
	}
	defer handle.Close()
	return fs.ReopenFor(pid, handle)
}
