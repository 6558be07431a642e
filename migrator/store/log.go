package store

import (
	"errors"
	"maps"
	"slices"

	"mosix/internal/mem"
	"mosix/internal/wire"
	"mosix/migrator/patch"
)

// A small copy is one record in the journal of states. The records since state.LogAt are the log: one series of
// package patch. Its pages replace those that the rest of the state describes.

// mostLogged is the size of a log at which its series ends, in bytes. Hosts usually end it earlier.
const mostLogged = 8 << 20

// logged marks a record of the log.
const logged Phase = 4

// logRecord is a record of the log. Copy.Image is a result of patch.Between.
type logRecord struct {
	Phase Phase
	Copy  Copy
	Pages []byte
}

// series is the log that Log can continue.
type series struct {
	checker *patch.Reader // nil: there is none
	bytes   int
}

func isLogRecord(record []byte) bool {
	var head struct{ Phase Phase }
	return wire.Decode(record, &head) == nil && head.Phase == logged
}

// addLogged makes the copy in a record of the log the complete one.
func (s *state) addLogged(record []byte) (err error) {
	var x logRecord
	if err := wire.Decode(record, &x); err != nil {
		return err
	}
	x.Copy.Image, err = patch.Onto(s.Copy.Image, x.Copy.Image)
	s.Copy = x.Copy
	return err
}

// BeginLog prepares for the first patch of a series.
func (s *Store) BeginLog() error {
	if err := s.Fold(); err != nil {
		return err
	}
	if err := s.change(func(x *state) { x.LogAt = s.states.End() }); err != nil {
		return err
	}
	s.series.checker = patch.NewChecker(s.region)
	return nil
}

// LogEndsWith reports whether Log can continue a series whose last copy has this number.
func (s *Store) LogEndsWith(number uint64) bool {
	_, c := s.Current()
	return s.series.checker != nil && s.series.bytes < mostLogged && c.Number == number
}

// Log makes c, with the patch pages, the complete copy. That takes one write. An error ends the series.
func (s *Store) Log(c Copy, pages []byte) error {
	next := s.series
	s.series = series{}
	if next.checker == nil {
		return errors.New("a patch belongs to no series")
	}
	if err := errors.Join(next.checker.Add(pages), atStage.Hit()); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now.Phase != Keeping {
		return errors.New("the copy is given up")
	}
	x := logRecord{logged, c, pages}
	x.Copy.Image = patch.Between(s.now.Copy.Image, c.Image)
	record := wire.Encode(x)
	next.bytes += len(record)
	if err := s.states.Append(record); err != nil {
		return err
	}
	s.now.Copy, s.series = c, next
	_ = atCommit.Hit() // tests inject only crashes here
	return nil
}

// Fold moves the pages of the log into their places, and ends its series. It must come before Zaps, Overlay and
// Replace. It can be repeated after it was interrupted.
func (s *Store) Fold() error {
	s.series = series{}
	log, err := s.readLog()
	if log == nil {
		return err
	}
	if err := s.applyLog(log); err != nil {
		return err
	}
	return s.change(func(x *state) { x.LogAt = 0 })
}

// readLog returns nil if there is no log.
func (s *Store) readLog() (*patch.Reader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now.LogAt == 0 {
		return nil, nil
	}
	log, bytes := patch.NewReader(s.region), 0
	for at := s.now.LogAt; at < s.states.End(); {
		record, err := s.states.read(at)
		if record == nil || bytes > mostLogged+wire.MaxFrame {
			return nil, errors.Join(errors.New("the log of the store is damaged"), err)
		}
		at += recordHead + int64(len(record))
		if !isLogRecord(record) {
			continue
		}
		var x logRecord
		if err := wire.Decode(record, &x); err != nil {
			return nil, err
		}
		if err := log.Add(x.Pages); err != nil {
			return nil, err
		}
		bytes += len(x.Pages)
	}
	return log, nil
}

func (s *Store) applyLog(log *patch.Reader) error {
	if err := s.lookAtShadow(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.zapLocked(log.Zaps); err != nil {
		return err
	}
	m := &s.now.memory
	for _, at := range slices.Sorted(maps.Keys(log.Pages)) {
		r, data := mem.Range{Start: at, End: at + mem.PageSize}, log.Pages[at][:]
		if err := s.placeLocked(r, data); err != nil {
			return err
		}
		m.Zaps = mem.Remove(m.Zaps, r)
		_ = atApply.Hit() // tests inject only crashes here
	}
	return nil
}
