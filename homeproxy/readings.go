package homeproxy

// Readings has the text of each View that a guest is reading in pieces. Linux computes such a file
// once, at the first piece. If each piece had a text of its own, a number that gains a digit in
// between would shift the rest, and the pieces would not fit together.
type Readings struct {
	byFD map[uint32]reading
}

type reading struct {
	view View
	text []byte // nil after the last piece
	next uint64 // the offset at which the next piece begins
}

// mostReadings limits the memory for files that a guest has not read to their end.
const mostReadings = 64

// Piece returns up to room bytes of the file v at offset at, for a read of descriptor fd. It calls
// compute for the whole text, unless the read continues the last one.
func (rs *Readings) Piece(fd uint32, v View, at, room uint64, compute func() []byte) []byte {
	r, known := rs.byFD[fd]
	if !known || r.view != v || r.next != at {
		r = reading{view: v, text: compute()}
	}
	delete(rs.byFD, fd)
	piece := r.text[min(at, uint64(len(r.text))):]
	if uint64(len(piece)) > room {
		piece = piece[:room]
	} else {
		r.text = nil // home's text may be longer, but further reads must find the end of this one
	}
	if rs.byFD == nil || len(rs.byFD) == mostReadings {
		rs.byFD = map[uint32]reading{}
	}
	r.next = at + room
	rs.byFD[fd] = r
	return piece
}
