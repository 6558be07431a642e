package feature

import (
	"fmt"
	"os"

	"mosix/internal/abi"
	"mosix/internal/kern"
	"mosix/internal/mem"
)

// This file has the probes of optional features of newer kernels.

func guardPages() error { return withGuard(func(*child, mem.Range) error { return nil }) }

// withGuard makes one page of the child's scratch memory a guard page.
func withGuard(fn func(c *child, guard mem.Range) error) error {
	return withChild(func(c *child) error {
		guard := mem.Range{Start: c.scratch + mem.PageSize, End: c.scratch + 2*mem.PageSize}
		if _, err := c.call(abi.SysMadvise, uint64(guard.Start), guard.Len(), abi.MadvGuardInstall); err != nil {
			return fmt.Errorf("MADV_GUARD_INSTALL: %w", err)
		}
		return fn(c, guard)
	})
}

func guardScan() error {
	return withGuard(func(c *child, guard mem.Range) error {
		f, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", c.pid))
		if err != nil {
			return err
		}
		defer f.Close()
		found, err := kern.ScanGuards(f, mem.Range{Start: c.scratch, End: c.scratch + scratchSize}, make([]kern.PageRegion, 8))
		if err == nil && (len(found) != 1 || found[0].Range != guard) {
			return missing("for the guard page %v it reported %v", guard, found)
		}
		return err
	})
}

// rseqSizes registers an rseq area that is larger than the original 32 bytes.
func rseqSizes() error {
	const size, signature = 64, 0x53053053
	return withChild(func(c *child) error {
		_, err := c.call(abi.SysRseq, uint64(c.scratch), size, 0, signature)
		return err
	})
}

// pagemapHoles frees one page, and the memory of a whole page table, and checks whether PAGEMAP_SCAN
// reports both as written.
func pagemapHoles() error {
	const table = 2 << 20 // memory that one page table maps, in bytes
	return withArmed(3*table/mem.PageSize, func(c *child, area mem.Range) error {
		f, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", c.pid))
		if err != nil {
			return err
		}
		defer f.Close()
		buf := make([]kern.PageRegion, 16)
		if _, _, err := kern.WatchPages(f, area, true, 0, buf); err != nil {
			return err
		}
		at := (area.Start + table - 1) &^ (table - 1)
		var holes []mem.Range
		for _, size := range []mem.Addr{table, mem.PageSize} {
			hole := mem.Range{Start: at, End: at + size}
			if _, err := c.call(abi.SysMadvise, uint64(hole.Start), hole.Len(), abi.MadvDontNeed); err != nil {
				return err
			}
			holes = append(holes, hole)
			at = hole.End + mem.PageSize
		}
		found, err := kern.ScanWritten(f, area, buf)
		if err != nil {
			return err
		}
		var told []mem.Range
		for _, r := range found {
			told = append(told, r.Range)
		}
		if silent := mem.Subtract(holes, told); len(silent) > 0 {
			return missing("it does not report %v, which was freed", silent)
		}
		return nil
	})
}
