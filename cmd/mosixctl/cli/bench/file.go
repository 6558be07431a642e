package bench

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/config"
	"mosix/internal/probe"
)

const (
	fileRead   = 128 << 10 // bytes of each read of the large file
	fileSmall  = 4 << 10   // bytes of a small file
	nameLength = 256       // bytes that are reserved for the name of a small file
)

// benchFile has the flags of bench file.
type benchFile struct {
	sizeWord string
	size     uint64
	files    int
}

func (a *app) benchFileCommand() *cobra.Command {
	var f benchFile
	c := a.pairCommand(&cobra.Command{
		Use:   "file",
		Short: "Measure how fast a program that is away reads files of its home",
		Long: `Measure how fast a program reads a large file and many small ones, for the first and the second time.
Each round has new files.`,
	}, 5, f.check, f.plan)
	c.Flags().StringVar(&f.sizeWord, "size", "100MiB", "size of the large file")
	c.Flags().IntVar(&f.files, "files", 512, "number of small files, a power of two")
	return c
}

func (f *benchFile) check() (err error) {
	if f.size, err = config.ParseBytes(f.sizeWord); err != nil {
		return err
	}
	if f.size = f.size / fileRead * fileRead; f.size == 0 || f.size/fileRead > probe.MaxCount {
		return fmt.Errorf("--size %s: want 128KiB to %s", f.sizeWord, console.HumanBytes(probe.MaxCount*fileRead))
	}
	if f.files < 1 || f.files > 8192 || f.files&(f.files-1) != 0 {
		return fmt.Errorf("--files %d: want a power of two, at most 8192", f.files)
	}
	return nil
}

func (f *benchFile) plan(b *benchPair) ([]*benchItem, error) {
	p := b.program
	large, small := filepath.Join(b.dir, "large"), filepath.Join(b.dir, "small")
	// names holds the path of each small file in a slot of nameLength bytes.
	names := make([]byte, f.files*nameLength)
	for i := range f.files {
		if name := f.name(small, i); copy(names[i*nameLength:(i+1)*nameLength-1], name) < len(name) {
			return nil, fmt.Errorf("the path %s is too long: TMPDIR must name a directory with a shorter one", name)
		}
	}
	buf, at := p.Room(fileRead), p.Data(names, len(names))
	read := func(size int64) probe.Call {
		return probe.Call{Nr: syscall.SYS_READ, Args: [6]uint64{3, buf, uint64(size)}, Low: size, High: size, Sum: probe.Sum{At: buf, Stride: 4088}}
	}
	closing := probe.Call{Nr: syscall.SYS_CLOSE, Args: [6]uint64{3}}
	open, reads, end := p.Calls(probe.Call{Nr: syscall.SYS_OPEN, Args: [6]uint64{p.Text(large)}, Low: 3, High: 3}), p.Calls(read(fileRead)), p.Calls(closing)
	each := p.Calls(probe.Call{
		Nr: syscall.SYS_OPEN, Args: [6]uint64{at}, Low: 3, High: 3, Vary: probe.Vary{Arg: 0, Add: nameLength, Mask: uint64(len(names) - 1)},
	}, read(fileSmall), closing)

	b.before = func(round int) error { return f.write(large, small, round) }
	// whole reads the large file. It returns the total time of all its calls.
	whole := func(x *probe.Process, _ int) ([]time.Duration, uint64, error) {
		var total time.Duration
		var sum uint64
		for _, part := range []struct {
			calls probe.Calls
			count int
		}{{open, 1}, {reads, int(f.size / fileRead)}, {end, 1}} {
			a, err := x.Do(part.calls, part.count, 0)
			if err != nil {
				return nil, 0, err
			}
			for _, t := range a.Times {
				total += t
			}
			sum += a.Sum
		}
		return []time.Duration{total}, sum, nil
	}
	title := "read " + console.HumanBytes(f.size)
	eachTitle := "open + read 4 KiB + close"
	return []*benchItem{
		{what: title + ", first time", bytes: f.size, do: whole},
		{what: title + ", second time", bytes: f.size, do: whole},
		repeated(eachTitle+", first time", each, f.files, 0),
		repeated(eachTitle+", second time", each, f.files, 0),
	}, nil
}

func (f *benchFile) name(dir string, i int) string { return filepath.Join(dir, fmt.Sprintf("%04d", i)) }

// write replaces the files by new ones with other content.
func (f *benchFile) write(large, small string, round int) error {
	err := errors.Join(os.RemoveAll(large), os.RemoveAll(small), os.Mkdir(small, 0o700), randomFile(large, f.size, uint64(round)))
	for i := 0; i < f.files && err == nil; i++ {
		err = randomFile(f.name(small, i), fileSmall, uint64(round*f.files+i))
	}
	return err
}
