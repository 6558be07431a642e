package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"mosix/internal/kern"
	"mosix/internal/mem"
)

// Journal is a list of records in a part of a file. An agent that dies while it appends leaves the
// earlier records whole. A Journal is not safe for concurrent use.
//
// The first page has the position of the oldest record. A record is its length, its checksum and its bytes.
type Journal struct {
	f          *os.File
	base       int64 // offset in f
	start, end int64
	freed      int64 // the memory before this position is freed
}

const (
	recordHead = 8
	mostRecord = 256 << 20
	// freeStep is how many bytes of a journal are freed at once.
	freeStep = 256 << 10
)

var checksums = crc32.MakeTable(crc32.Castagnoli)

// openJournal passes each record of the journal at offset base of f to each.
func openJournal(f *os.File, base int64, each func(record []byte) error) (*Journal, error) {
	var head [recordHead]byte
	if _, err := f.ReadAt(head[:], base); err != nil {
		return nil, err
	}
	j := &Journal{f: f, base: base, start: max(int64(binary.LittleEndian.Uint64(head[:])%(journalSize/2)), mem.PageSize)}
	j.end, j.freed = j.start, j.start
	for {
		b, err := j.read(j.end)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, fmt.Errorf("read the store: %w", err)
		}
		if b == nil { // a later record may be shorter than one that was not completed
			return j, kern.Punch(f, base+j.end, journalSize-j.end)
		}
		if err := each(b); err != nil {
			return nil, err
		}
		j.end += recordHead + int64(len(b))
	}
}

// read returns the record at a position, or nil if no complete one is there.
func (j *Journal) read(at int64) ([]byte, error) {
	var head [recordHead]byte
	_, err := j.f.ReadAt(head[:], j.base+at)
	n := binary.LittleEndian.Uint32(head[:])
	if err != nil || n == 0 || n > mostRecord {
		return nil, err
	}
	b := make([]byte, n)
	if _, err := j.f.ReadAt(b, j.base+at+recordHead); err != nil || crc32.Checksum(b, checksums) != binary.LittleEndian.Uint32(head[4:]) {
		return nil, err
	}
	return b, nil
}

// End returns the position of the next record.
func (j *Journal) End() int64 { return j.end }

// Append adds a record, which must not be empty.
func (j *Journal) Append(record []byte) error {
	if len(record) > mostRecord {
		return fmt.Errorf("a record of %d bytes, and the limit is %d", len(record), mostRecord)
	}
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, recordHead+len(record)), uint32(len(record)))
	b = append(binary.LittleEndian.AppendUint32(b, crc32.Checksum(record, checksums)), record...)
	if _, err := j.f.WriteAt(b, j.base+j.end); err != nil {
		return fmt.Errorf("write to the store: %w", err)
	}
	j.end += int64(len(b))
	return nil
}

// Trim says that the records before the position at are no longer needed. The next agent may still
// get some of them.
func (j *Journal) Trim(at int64) error {
	if at-j.freed < freeStep {
		return nil
	}
	if _, err := j.f.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(at)), j.base); err != nil {
		return fmt.Errorf("write to the store: %w", err)
	}
	from := max(j.freed&^(mem.PageSize-1), mem.PageSize)
	j.start, j.freed = at, at
	return kern.Punch(j.f, j.base+from, at-from)
}
