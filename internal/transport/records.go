package transport

import (
	"net"
	"sync"
)

// crypto/tls writes each record, of at most 16 KiB, with a system call of its own. For a large
// message, the kernel then needs a quarter more processor time on its way to the other agent.
const (
	recordData  = 16 << 10         // bytes of a message in one record
	recordBytes = recordData + 22  // with header, type and tag (RFC 8446, section 5.2)
	largeWrite  = 4 * recordData   // shortest message whose records are collected
	collected   = 16 * recordBytes // most bytes that are written at once
)

// records collects the TLS records of large messages.
type records struct {
	mu   sync.Mutex
	left int     // records that are still to come
	kept *[]byte // records that are not written yet; nil: none
}

var recordBuffers = sync.Pool{New: func() any {
	b := make([]byte, 0, collected)
	return &b
}}

// expect makes write collect the records of a message of n bytes, which come next.
func (r *records) expect(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left = (n + recordData - 1) / recordData
}

// write writes the record b to c. If others will follow, it may only keep a copy of b.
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

// end ends a message for which expect was called. Usually all of its records are already written.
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
