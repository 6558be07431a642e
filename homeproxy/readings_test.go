package homeproxy

import "testing"

func TestReadings(t *testing.T) {
	var rs Readings
	for _, c := range []struct {
		why       string
		fd        uint32
		view      View
		at, room  uint64
		now, want string
	}{
		{"the first piece", 3, ViewStatm, 0, 3, "9 ab cd", "9 a"},
		{"another descriptor", 4, ViewStatm, 0, 3, "10 ab cd", "10 "},
		{"the next piece keeps the text", 3, ViewStatm, 3, 2, "100 ab cd", "b "},
		{"so does the last", 3, ViewStatm, 5, 9, "100 ab cd", "cd"},
		{"home's text is longer", 3, ViewStatm, 14, 9, "100 ab cd and much more", ""},
		{"a seek", 4, ViewStatm, 4, 2, "100 ab cd", "ab"},
		{"another file with that descriptor", 4, ViewStat, 6, 2, "1 (name) R", "e)"},
		{"from the start again", 4, ViewStat, 0, 1, "2 (name) R", "2"},
		{"beyond the end", 5, ViewStat, 20, 1, "2 (name) R", ""},
	} {
		got := rs.Piece(c.fd, c.view, c.at, c.room, func() []byte { return []byte(c.now) })
		if string(got) != c.want {
			t.Errorf("%s: %q, want %q", c.why, got, c.want)
		}
	}
	for fd := range uint32(1000) {
		rs.Piece(fd, ViewStat, 0, 1, func() []byte { return []byte("abandoned") })
	}
	if len(rs.byFD) > mostReadings {
		t.Errorf("it keeps %d texts", len(rs.byFD))
	}
}
