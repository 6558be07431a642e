package bench

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"mosix/cmd/mosixctl/cli/console"
	"mosix/internal/config"
)

const pageBytes = 4096

func (a *app) benchLoadCommand() *cobra.Command {
	var size, dirty string
	c := &cobra.Command{
		Use:    "bench-load --size SIZE --dirty PERCENT",
		Short:  "Hold memory and write a part of its pages every second (used by tests)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			n, err := config.ParseBytes(size)
			if err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			percent, err := parsePercent(dirty)
			if err != nil {
				return console.ExitWith(console.ExitUsage, err)
			}
			return a.benchLoad(n, percent)
		},
	}
	c.Flags().StringVar(&size, "size", "64MiB", "memory to hold")
	c.Flags().StringVar(&dirty, "dirty", "0%", "part of its pages to write per second")
	return c
}

func parsePercent(s string) (float64, error) {
	f, err := strconv.ParseFloat(strings.TrimSuffix(s, "%"), 64)
	if err != nil || f < 0 || f > 1000 {
		return 0, fmt.Errorf("%q is not a percentage such as 10%%", s)
	}
	return f, nil
}

// benchLoad maps and fills memory and prints "ready". Then it writes to the given percentage of the
// pages every second, until it is killed. If percent is 0, it only waits for a byte or the end of
// its standard input.
func (a *app) benchLoad(size uint64, percent float64) error {
	debug.SetGCPercent(-1) // garbage collection would write to other pages
	m, err := syscall.Mmap(-1, 0, int(size), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("map %s: %w", console.HumanBytes(size), err)
	}
	rng := rand.NewPCG(1, size) // random data: no two pages are equal, and none can be compressed
	for i := 0; i+8 <= len(m); i += 8 {
		binary.LittleEndian.PutUint64(m[i:], rng.Uint64())
	}
	if _, err := fmt.Fprintln(a.Out, "ready"); err != nil {
		return err
	}
	if f, ok := a.In.(*os.File); ok && percent == 0 {
		_, err := f.Read(make([]byte, 1))
		_ = err // end of file and errors both end this program
		return nil
	}
	const tick = 20 * time.Millisecond
	for w := (writer{memory: m}); ; {
		time.Sleep(tick)
		w.write(float64(size/pageBytes) * percent / 100 * tick.Seconds())
	}
}

// writer writes to the pages of memory in turn.
type writer struct {
	memory []byte
	page   int
	due    float64 // pages that still have to be written; the fraction is kept for the next call
}

// write writes to n more pages.
func (w *writer) write(n float64) {
	for w.due += n; w.due >= 1; w.due-- {
		w.memory[w.page*pageBytes]++
		w.page = (w.page + 1) % (len(w.memory) / pageBytes)
	}
}
