package transport

import (
	"net"
	"sync"
)

// crypto/tls writes each record, of at most 16 KiB, with a separate system call. For a large
// message this costs the kernel 25 % more CPU time than writing the records in batches.
const (
	recordData  = 16 << 10         // bytes of a message in one record
	recordBytes = recordData + 22  // size with header, type and tag (RFC 8446, section 5.2)
	largeWrite  = 4 * recordData   // size of the shortest message whose records are batched
	collected   = 16 * recordBytes // maximum size of a batch, in bytes
)

// records batches the TLS records of large messages.
type records struct {
	mu   sync.Mutex
	left int     // number of records of the message that are still to come
	kept *[]byte // buffered records; nil: none
}

var recordBuffers = sync.Pool{New: func() any {
	b := make([]byte, 0, collected)
	return &b
}}

// expect announces a message of n bytes, so that write batches its records.
func (r *records) expect(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left = (n + recordData - 1) / recordData
}

// write writes the record b to c. If more records will follow, it may buffer b instead.
func (r *records) write(c net.Conn, b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.left > 0 {
		r.left--
	}
	if r.kept == nil {
		if r.left == 0 || len(b) > collected {
			return c.Write(b)
		}
		r.kept = recordBuffers.Get().(*[]byte)
	} else if len(*r.kept)+len(b) > collected {
		if err := r.flushLocked(c); err != nil {
			return 0, err
		}
		return c.Write(b)
	}
	*r.kept = append(*r.kept, b...)
	if r.left > 0 && len(*r.kept)+recordBytes <= collected {
		return len(b), nil
	}
	if err := r.flushLocked(c); err != nil {
		return 0, err
	}
	return len(b), nil
}

// end flushes the rest of the message that expect has announced. Usually no record is left.
func (r *records) end(c net.Conn) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left = 0
	return r.flushLocked(c)
}

func (r *records) flushLocked(c net.Conn) error {
	if r.kept == nil {
		return nil
	}
	_, err := c.Write(*r.kept)
	*r.kept = (*r.kept)[:0]
	recordBuffers.Put(r.kept)
	r.kept = nil
	return err
}

// Write implements net.Conn.
func (c *directConn) Write(b []byte) (int, error) {
	if len(b) < largeWrite {
		return c.Conn.Write(b)
	}
	c.socket.out.expect(len(b))
	n, err := c.Conn.Write(b)
	if late := c.socket.out.end(c.socket.Conn); err == nil {
		err = late
	}
	return n, err
}
