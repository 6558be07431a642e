package checkpoint

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"

	"mosix/internal/kern"
	"mosix/internal/mem"
	"mosix/internal/wire"
)

// maxSpares is how many bytes the copies of AddSpares may have together.
const maxSpares = 16 << 20

// AddSpares follows Seal. It copies the smallest open files that the job appends to, or that it reads and may have
// written. A restart uses such a copy only if the job has renamed, removed or emptied the file since. The job
// may run during the call, because the fingerprints show whether the bytes are still the same.
func (j *Job) AddSpares(take func(Frame) error) error {
	if j.hasLesser() {
		return nil
	}
	began, rewritten := beginningOf(j).UnixNano(), j.Rewritten(false)
	left := int64(maxSpares)
	bySize := func(a, b File) int { return cmp.Compare(a.Size, b.Size) }
	for _, f := range slices.SortedFunc(slices.Values(j.Files), bySize) {
		mayBeOwn := f.Mtime >= began && f.Owner != nil && int(f.Owner.UID) == os.Geteuid() && !IsSSSDCache(f.Path)
		if f.Sum == "" || slices.Contains(rewritten, f.Path) || !f.Writes() && !mayBeOwn {
			continue
		}
		i := slices.IndexFunc(j.Copies, func(c Copy) bool { return c.Path == f.Path })
		switch {
		case i >= 0: // it lies in a Scratch, or is open twice
			j.Copies[i].Spare = true
		case f.Size <= left:
			left -= f.Size
			if err := j.addSpare(&f, take); err != nil {
				return fmt.Errorf("copy %s: %w", f.Path, err)
			}
		}
	}
	return nil
}

// addSpare copies f, unless its saved bytes have gone.
func (j *Job) addSpare(f *File, take func(Frame) error) error {
	file, _, err := OpenExisting(string(f.Path))
	if err != nil {
		return nil // a restart says that it is missing
	}
	defer file.Close()
	content := make([]byte, f.Size)
	_, unread := io.ReadFull(file, content)
	now, err := kern.CachedOf(file)
	if cmp.Or(unread, err) != nil || now.Inode != f.Inode || now.Born != f.Born || f.Fingerprint(bytes.NewReader(content)) != f.Sum {
		return nil
	}
	body := wire.FileBody{Object: copyID(len(j.Copies)), Size: uint64(f.Size)}
	for piece := range slices.Chunk(content, blockPages*mem.PageSize) {
		body.Data = piece
		if err := take(Frame{fileFrame, wire.Encode(body)}); err != nil {
			return err
		}
		body.Offset += uint64(len(piece))
	}
	owner := Owner{now.UID, now.GID, now.Mode &^ syscall.S_IFMT}
	j.Copies = append(j.Copies, Copy{Path: f.Path, Inode: f.Inode, Born: f.Born, Size: f.Size, Mtime: now.Mtime, Owner: owner, Spare: true})
	return nil
}
