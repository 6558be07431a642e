package queue

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

// Before a queue appends a job's output to Options.Archive, it writes a mark: the number of the job, and
// the size of the archive. It removes the job's own file last. So if that file exists after a crash,
// the archive is valid only up to the marked size.

// markForm has a fixed length within one sector, so a single write replaces a mark.
const markForm = "%19d %19d\n"

func markPath(archive string) string { return archive + ".mark" }

func parseMark(text string) (seq int, size int64, ok bool) {
	_, err := fmt.Sscan(text, &seq, &size)
	return seq, size, err == nil && seq > 0 && size >= 0 && text == fmt.Sprintf(markForm, seq, size)
}

func writeMark(archive string, seq int, size int64) error {
	f, err := os.OpenFile(markPath(archive), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, markForm, seq, size)
	return errors.Join(err, f.Sync(), f.Close())
}

// appendToArchive copies the output of job seq from path to a writer that leads to archive, and syncs it.
func appendToArchive(archive string, to io.Writer, seq int, path string) error {
	output, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && output.Size() == 0 {
		return nil
	}
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if err := writeMark(archive, seq, size); err != nil {
		return err
	}
	return errors.Join(copyFile(to, path), f.Sync())
}

// TornAt reports whether a queue has ended while it appended a job's output to archive, and at which
// size that output begins. log is the path of the job log.
func TornAt(archive, log string) (size int64, torn bool) {
	text, _ := os.ReadFile(markPath(archive)) // without a mark, nothing was appended
	seq, size, ok := parseMark(string(text))
	if !ok {
		return 0, false
	}
	_, err := os.Stat(store{dir: OutputDir(log)}.paths(seq)[0])
	return size, err == nil
}

// repairArchive cuts off output that the queue will print again.
func repairArchive(archive, log string) error {
	size, torn := TornAt(archive, log)
	if !torn {
		return nil
	}
	st, err := os.Stat(archive)
	if err != nil {
		return err
	}
	return os.Truncate(archive, min(size, st.Size()))
}
