package homeproxy

import (
	"encoding/binary"
	"time"
)

// forever is the duration from which a timeout counts as infinite.
const forever = 100 * 365 * 24 * time.Hour

// Timeout returns how long the call of r can wait. ok is false if the timeout is missing, absolute
// or invalid. Such a call can be repeated unchanged.
func (r *Request) Timeout() (d time.Duration, ok bool) {
	form, cell := r.timeout()
	switch {
	case form == TimeoutMillis:
		ms := int32(uint32(r.Args[Lookup(r.Nr).TimeoutArg]))
		return time.Duration(ms) * time.Millisecond, ms >= 0
	case cell == nil:
		return 0, false
	}
	sec, part := binary.LittleEndian.Uint64(cell), binary.LittleEndian.Uint64(cell[8:])
	unit, per := time.Nanosecond, uint64(time.Second)
	if form == TimeoutTimeval {
		unit, per = time.Microsecond, 1e6
	}
	if sec >= uint64(forever/time.Second) || part >= per {
		return 0, false
	}
	return time.Duration(sec)*time.Second + time.Duration(part)*unit, true
}

// SetTimeout replaces the timeout of a request for which Timeout has returned ok. It is used to
// repeat a call for its remaining time, after a stop has interrupted it with EINTR. A negative d
// counts as 0. d is rounded up to the unit of the timeout.
func (r *Request) SetTimeout(d time.Duration) {
	d = max(d, 0)
	form, cell := r.timeout()
	switch {
	case form == TimeoutMillis:
		r.Args[Lookup(r.Nr).TimeoutArg] = uint64((d + time.Millisecond - 1) / time.Millisecond)
	case cell == nil:
	case form == TimeoutTimeval:
		us := uint64((d + time.Microsecond - 1) / time.Microsecond)
		binary.LittleEndian.PutUint64(cell, us/1e6)
		binary.LittleEndian.PutUint64(cell[8:], us%1e6)
	default:
		binary.LittleEndian.PutUint64(cell, uint64(d/time.Second))
		binary.LittleEndian.PutUint64(cell[8:], uint64(d%time.Second))
	}
}

// timeout returns the form of r's relative timeout. For a timespec or timeval it also returns the
// 16 bytes of that structure.
func (r *Request) timeout() (TimeoutForm, []byte) {
	row := Lookup(r.Nr)
	form := row.Timeout
	if row.Nr == nrClockNanosleep && r.Args[1]&timerAbstime != 0 {
		form = TimeoutAbs
	}
	switch form {
	case TimeoutTimespec, TimeoutTimeval:
		for _, b := range r.In {
			if uint64(b.Addr) == r.Args[row.TimeoutArg] && len(b.Data) == sizeTimespec {
				return form, b.Data
			}
		}
		return NoTimeout, nil
	case TimeoutMillis:
		return form, nil
	}
	return NoTimeout, nil
}
