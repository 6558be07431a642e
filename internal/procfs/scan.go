package procfs

import (
	"bytes"
	"errors"
	"fmt"
)

var (
	errShort  = errors.New("ends too early")
	errNumber = errors.New("a number is expected")
)

// scanner parses one line without allocating. It keeps its first error in err; values read after an
// error are meaningless.
type scanner struct {
	b   []byte
	err error
}

func (s *scanner) spaces() {
	i := 0
	for i < len(s.b) && (s.b[i] == ' ' || s.b[i] == '\t') {
		i++
	}
	s.b = s.b[i:]
}

// token returns the bytes up to the next blank.
func (s *scanner) token() []byte {
	s.spaces()
	i := 0
	for i < len(s.b) && s.b[i] != ' ' && s.b[i] != '\t' {
		i++
	}
	t := s.b[:i]
	s.b = s.b[i:]
	if i == 0 && s.err == nil {
		s.err = errShort
	}
	return t
}

// skip skips n tokens.
func (s *scanner) skip(n int) {
	for range n {
		_ = s.token()
	}
}

// want consumes one byte, which must be c.
func (s *scanner) want(c byte) {
	if s.err != nil {
		return
	}
	if len(s.b) == 0 {
		s.err = errShort
		return
	}
	if s.b[0] != c {
		s.err = fmt.Errorf("%q is expected, not %q", c, s.b[0])
		return
	}
	s.b = s.b[1:]
}

// hex reads a hexadecimal number of at most 64 bits. It stops at the first byte that is not a
// hexadecimal digit.
func (s *scanner) hex() uint64 {
	var v uint64
	i := 0
	for ; i < len(s.b); i++ {
		d, ok := hexDigit(s.b[i])
		if !ok {
			break
		}
		if i == 16 && s.err == nil {
			s.err = errNumber
		}
		v = v<<4 | uint64(d)
	}
	if i == 0 && s.err == nil {
		s.err = errNumber
	}
	s.b = s.b[i:]
	return v
}

// hexAfter reads the hexadecimal number that follows label and blanks.
func (s *scanner) hexAfter(label string) uint64 {
	_, s.b, _ = bytes.Cut(s.b, []byte(label)) // without the label, hex fails
	s.spaces()
	return s.hex()
}

func hexDigit(c byte) (byte, bool) {
	switch {
	case c >= '0' && c <= '9':
		return c - '0', true
	case c >= 'a' && c <= 'f':
		return c - 'a' + 10, true
	case c >= 'A' && c <= 'F':
		return c - 'A' + 10, true
	}
	return 0, false
}

// uint skips blanks and reads a decimal number. It is an error if the number does not fit in 64
// bits.
func (s *scanner) uint() uint64 {
	s.spaces()
	var v uint64
	i := 0
	for ; i < len(s.b) && s.b[i] >= '0' && s.b[i] <= '9'; i++ {
		d := uint64(s.b[i] - '0')
		if v > (1<<64-1-d)/10 {
			if s.err == nil {
				s.err = errNumber
			}
			return 0
		}
		v = v*10 + d
	}
	if i == 0 && s.err == nil {
		s.err = errNumber
	}
	s.b = s.b[i:]
	return v
}

// int skips blanks and reads a signed decimal number.
func (s *scanner) int() int64 {
	s.spaces()
	if len(s.b) > 0 && s.b[0] == '-' {
		s.b = s.b[1:]
		v := s.uint()
		if v > 1<<63 && s.err == nil {
			s.err = errNumber
		}
		return -int64(v)
	}
	v := s.uint()
	if v > 1<<63-1 && s.err == nil {
		s.err = errNumber
		return 0
	}
	return int64(v)
}

// octal skips blanks and reads an octal number.
func (s *scanner) octal() uint64 {
	s.spaces()
	var v uint64
	i := 0
	for ; i < len(s.b) && s.b[i] >= '0' && s.b[i] <= '7'; i++ {
		if v>>61 != 0 && s.err == nil {
			s.err = errNumber
		}
		v = v<<3 | uint64(s.b[i]-'0')
	}
	if i == 0 && s.err == nil {
		s.err = errNumber
	}
	s.b = s.b[i:]
	return v
}

// rest returns the unread text, without leading blanks.
func (s *scanner) rest() []byte {
	s.spaces()
	return s.b
}

// end returns the first error, or an error if unread text remains.
func (s *scanner) end() error {
	s.spaces()
	if s.err == nil && len(s.b) > 0 {
		return fmt.Errorf("%q is left over", s.b)
	}
	return s.err
}

// cutLine splits off the first line.
func cutLine(b []byte) (line, rest []byte) {
	if i := bytes.IndexByte(b, '\n'); i >= 0 {
		return b[:i], b[i+1:]
	}
	return b, nil
}

// eachKey calls f for every line "key: value", with a scanner positioned at the value. It stops at
// the scanner's first error.
func eachKey(b []byte, f func(key []byte, s *scanner)) error {
	var s scanner
	for len(b) > 0 {
		var line []byte
		line, b = cutLine(b)
		key, value, ok := bytes.Cut(line, []byte(":"))
		if !ok {
			continue
		}
		s.b = value
		if f(key, &s); s.err != nil {
			return fmt.Errorf("%s: %w", key, s.err)
		}
	}
	return nil
}

// ParseInts parses decimal numbers that are separated by blanks.
func ParseInts(b []byte) ([]int, error) {
	var out []int
	s := scanner{b: bytes.TrimRight(b, " \n")}
	for s.err == nil && len(s.rest()) > 0 {
		out = append(out, int(s.int()))
		if s.err == nil && len(s.b) > 0 && s.b[0] != ' ' && s.b[0] != '\t' {
			return nil, errNumber
		}
	}
	return out, s.err
}
