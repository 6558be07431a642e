package kern

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"mosix/internal/mem"
)

const (
	uffdioAPI      = 0xc018aa3f
	uffdioRegister = 0xc020aa00

	uffdioWriteProtect = 0xc018aa06

	uffdAPIVersion = 0xaa
	featWPUnpopul  = 1 << 13
	featWPAsync    = 1 << 15
	registerWP     = 2
	pagemapScan    = 0xc0606610

	// Categories of pages that PAGEMAP_SCAN reports.
	PageWPAllowed = 1 << 0
	PageWritten   = 1 << 1
	PageFile      = 1 << 2
	PagePresent   = 1 << 3
	PageSwapped   = 1 << 4
	PageZero      = 1 << 5
	PageGuard     = 1 << 8 // since Linux 6.16

	scanWPMatching  = 1 << 0
	scanCheckWPAsyn = 1 << 1
)

func ioctl(f *os.File, req uintptr, arg unsafe.Pointer) (uintptr, Errno) {
	for {
		n, _, e := unix.Syscall(unix.SYS_IOCTL, f.Fd(), req, uintptr(arg))
		// A signal of the Go runtime can interrupt an ioctl on a seccomp listener while it waits
		// for the filter's lock. The ioctl has then had no effect, and can be repeated.
		if e != unix.EINTR {
			return n, e
		}
	}
}

// UffdOpen prepares a userfaultfd for asynchronous write protection: the kernel records writes and
// does not stop the thread.
func UffdOpen(f *os.File) error {
	a := [3]uint64{uffdAPIVersion, featWPUnpopul | featWPAsync, 0}
	if _, e := ioctl(f, uffdioAPI, unsafe.Pointer(&a)); e != 0 {
		return fmt.Errorf("UFFDIO_API with asynchronous write protection: %w", e)
	}
	return nil
}

// UffdRegister registers r for write protection. It does not walk the pages, so its cost does not
// depend on the size of r. Call UffdUnprotect for a page of r before WatchPages protects that page
// for the first time.
func UffdRegister(f *os.File, r mem.Range) error {
	a := [4]uint64{uint64(r.Start), r.Len(), registerWP, 0}
	if _, e := ioctl(f, uffdioRegister, unsafe.Pointer(&a)); e != 0 {
		return fmt.Errorf("UFFDIO_REGISTER %v: %w", r, e)
	}
	return nil
}

// UffdUnprotect makes all pages in the registered range r count as written. It is needed before
// Linux 6.13: mremap keeps the write protection of moved pages, and a write at the new address does
// not clear it.
func UffdUnprotect(f *os.File, r mem.Range) error {
	a := [3]uint64{uint64(r.Start), r.Len(), 0}
	if _, e := ioctl(f, uffdioWriteProtect, unsafe.Pointer(&a)); e != 0 {
		return fmt.Errorf("UFFDIO_WRITEPROTECT %v: %w", r, e)
	}
	return nil
}

// Watched reports whether all areas in r are registered for write protection.
func Watched(pagemap *os.File, r mem.Range) bool {
	// The scan selects only unregistered areas, so it walks no pages. It fails with EPERM at the
	// first such area.
	_, _, err := scan(pagemap, r, scanArg{flags: scanCheckWPAsyn, inverted: PageWPAllowed, mask: PageWPAllowed}, nil)
	return err == nil
}

// PageRegion is a run of pages with the same categories.
type PageRegion struct {
	mem.Range
	Categories uint64
}

// ScanPages returns the pages of r that are present or swapped. pagemap is the open
// /proc/PID/pagemap of the process. The argument more names additional categories to report. Before
// Linux 6.7 ScanPages falls back to ReadPages.
func ScanPages(pagemap *os.File, r mem.Range, more uint64, buf []PageRegion) ([]PageRegion, error) {
	out, err := scanAll(pagemap, r, scanArg{anyOf: PagePresent | PageSwapped, report: PageFile | PagePresent | PageSwapped | PageZero | more}, buf)
	if errors.Is(err, unix.ENOTTY) {
		return ReadPages(pagemap, r)
	}
	return out, err
}

// FirstPage returns the address of the first page of r that is present or swapped, or the end of r.
func FirstPage(pagemap *os.File, r mem.Range) (mem.Addr, error) {
	var buf [1]PageRegion
	n, _, err := scan(pagemap, r, scanArg{anyOf: PagePresent | PageSwapped, report: PagePresent, maxPages: 1}, buf[:])
	if n == 0 {
		return r.End, err
	}
	return buf[0].Start, err
}

// WatchPages returns the pages of r that are present or swapped, until buf is full, and the address
// where it stopped. The error is EPERM unless UffdRegister has registered all of r. Pages that were
// written since they were last protected have PageWritten. If mark is true, they are protected
// again in the same step. Unpopulated pages are neither reported nor protected, because protecting
// them would allocate page tables.
//
// The argument more names additional categories to report. With PageFile the scan takes several
// times longer, and not every kernel supports PageGuard.
func WatchPages(pagemap *os.File, r mem.Range, mark bool, more uint64, buf []PageRegion) ([]PageRegion, mem.Addr, error) {
	a := scanArg{flags: scanCheckWPAsyn, anyOf: PagePresent | PageSwapped, report: PageWritten | PagePresent | PageSwapped | PageZero | more}
	if mark {
		a.flags |= scanWPMatching
	}
	n, next, err := scan(pagemap, r, a, buf)
	return buf[:n], next, err
}

// ScanWritten returns the pages of r that were written since they were last protected. r must be
// registered with UffdRegister. The result includes pages that the process has freed, except on
// kernels that lack feature.PagemapHoles.
func ScanWritten(pagemap *os.File, r mem.Range, buf []PageRegion) ([]PageRegion, error) {
	// With any other category in report the kernel takes several times as long.
	return scanAll(pagemap, r, scanArg{flags: scanCheckWPAsyn, mask: PageWritten, report: PageWritten}, buf)
}

// ReadPages returns the pages of r that are present or swapped, as ScanPages does, but never
// reports PageZero. It reads the pagemap page by page, which takes several times as long. It leaves
// out the kernel's markers, such as guard pages, which look like swapped pages. ScanPages does
// report these markers.
func ReadPages(pagemap *os.File, r mem.Range) ([]PageRegion, error) {
	// Documentation/admin-guide/mm/pagemap.rst
	const file, swapped, present = 1 << 61, 1 << 62, 1 << 63
	const swapType, mark = 0x1f, 0x1f // include/linux/swap.h: SWP_PTE_MARKER is the highest type
	var out []PageRegion
	buf := make([]byte, 128<<10)
	for at := r.Start; at < r.End; {
		want := min(uint64(r.End-at)/mem.PageSize*8, uint64(len(buf)))
		n, err := pagemap.ReadAt(buf[:want], int64(at/mem.PageSize*8))
		if n < 8 {
			if err == nil || err == io.EOF { // past the last address, or the process has exited
				break
			}
			return out, fmt.Errorf("read the pagemap at %v: %w", at, err)
		}
		for i := 0; i+8 <= n; i += 8 {
			e := binary.LittleEndian.Uint64(buf[i:])
			var c uint64
			if e&present != 0 {
				c |= PagePresent
			}
			if e&swapped != 0 && e&swapType != mark {
				c |= PageSwapped
			}
			if c != 0 {
				if e&file != 0 {
					c |= PageFile
				}
				if last := len(out) - 1; last >= 0 && out[last].End == at && out[last].Categories == c {
					out[last].End += mem.PageSize
				} else {
					out = append(out, PageRegion{Range: mem.Range{Start: at, End: at + mem.PageSize}, Categories: c})
				}
			}
			at += mem.PageSize
		}
	}
	return out, nil
}

// ScanGuards returns the guard pages of r (MADV_GUARD_INSTALL). The error is EINVAL or ENOTTY if
// the kernel cannot report them.
func ScanGuards(pagemap *os.File, r mem.Range, buf []PageRegion) ([]PageRegion, error) {
	return scanAll(pagemap, r, scanArg{mask: PageGuard, report: PageGuard}, buf)
}

// scanAll repeats scan until the end of r.
func scanAll(pagemap *os.File, r mem.Range, arg scanArg, buf []PageRegion) ([]PageRegion, error) {
	var out []PageRegion
	if buf == nil {
		buf = make([]PageRegion, min(4096, r.Len()/mem.PageSize+1))
	}
	for r.Start < r.End {
		n, next, err := scan(pagemap, r, arg, buf)
		if err != nil {
			return out, err
		}
		out = append(out, buf[:n]...)
		if next <= r.Start {
			break
		}
		r.Start = next
	}
	return out, nil
}

// scanArg is struct pm_scan_arg. A page matches if it has all categories of mask and, unless anyOf
// is 0, one of anyOf.
type scanArg struct {
	size, flags         uint64
	start, end, walkEnd mem.Addr
	vec                 *PageRegion
	vecLen, maxPages    uint64
	inverted            uint64 // categories in mask that a page must not have
	mask, anyOf, report uint64
}

// scan calls PAGEMAP_SCAN once for r. It returns the number of regions in buf, and the address
// where the scan stopped.
func scan(pagemap *os.File, r mem.Range, a scanArg, buf []PageRegion) (n int, next mem.Addr, err error) {
	a.size, a.start, a.end = uint64(unsafe.Sizeof(a)), r.Start, r.End
	if len(buf) > 0 {
		a.vec, a.vecLen = &buf[0], uint64(len(buf))
	}
	got, e := ioctl(pagemap, pagemapScan, unsafe.Pointer(&a))
	if e != 0 {
		return 0, 0, fmt.Errorf("PAGEMAP_SCAN %v: %w", r, e)
	}
	n = int(got)
	if n < len(buf) {
		return n, r.End, nil
	}
	// The kernel collects regions in batches of 512. If the last batch reaches the end of r,
	// walkEnd still points to the start of that batch.
	if n > 0 {
		return n, max(a.walkEnd, buf[n-1].End), nil
	}
	return n, a.walkEnd, nil
}
