package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"mosix/internal/id"
	"mosix/internal/transport"
	"mosix/node/api"
	"mosix/node/control"
)

// Measurement of the latency and bandwidth to another node. They are the baseline for the speed of
// forwarded calls and of moves.

const (
	pingBytes     = 64
	linkBuffer    = 256 << 10
	linkTime      = 30 * time.Second // time limit for the measurements of one request
	linkOrderSize = 16
)

// linkOrder is the first frame of a stream of transport.ProtoLink, numbers big-endian:
//
//	version 2 | zero 2 | pings 4 | bytes 8
//
// The receiver echoes Pings messages of 64 bytes each. It then reads Bytes bytes, and confirms them
// with one byte.
type linkOrder struct {
	Pings uint32
	Bytes uint64
}

const linkVersion = 1

func (o linkOrder) encode() []byte {
	b := binary.BigEndian.AppendUint16(nil, linkVersion)
	b = binary.BigEndian.AppendUint16(b, 0)
	b = binary.BigEndian.AppendUint32(b, o.Pings)
	return binary.BigEndian.AppendUint64(b, o.Bytes)
}

func decodeLinkOrder(b []byte) (linkOrder, error) {
	if len(b) != linkOrderSize {
		return linkOrder{}, errors.New("malformed request to measure the connection")
	}
	o := linkOrder{Pings: binary.BigEndian.Uint32(b[4:]), Bytes: binary.BigEndian.Uint64(b[8:])}
	if v := binary.BigEndian.Uint16(b); v != linkVersion {
		return linkOrder{}, fmt.Errorf("version %d of the request to measure the connection is not known", v)
	}
	if o.Pings > api.MaxLinkPings || o.Bytes > api.MaxLinkBytes {
		return linkOrder{}, fmt.Errorf("refused to measure the connection with %d messages and %d bytes", o.Pings, o.Bytes)
	}
	return o, nil
}

// Link implements control.Backend.
func (cs *commands) Link(ctx context.Context, _ control.Asker, req api.LinkRequest) (api.Link, error) {
	cs.measuring.Lock()
	defer cs.measuring.Unlock()
	if !cs.cluster.knows(ctx, req.To) {
		return api.Link{}, fmt.Errorf("measure the connection to %s: %w", req.To, control.ErrNoNode)
	}
	return cs.cluster.measure(ctx, req.To, linkOrder{Pings: uint32(req.Pings), Bytes: req.Bytes})
}

// measure carries out an order on a new connection to a node.
func (cl *cluster) measure(ctx context.Context, to id.Node, o linkOrder) (api.Link, error) {
	c, err := cl.net.Dial(ctx, to, transport.ProtoLink)
	if err != nil {
		return api.Link{}, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	l, err := measureLink(c, o)
	if err != nil {
		return l, fmt.Errorf("measure the connection to %s: %w", to, errors.Join(err, context.Cause(ctx)))
	}
	l.To = to
	return l, nil
}

func measureLink(c transport.Conn, o linkOrder) (api.Link, error) {
	l := api.Link{RoundTripsUS: make([]float64, o.Pings)}
	if err := c.SetDeadline(time.Now().Add(linkTime)); err != nil {
		return l, err
	}
	if _, err := c.Write(o.encode()); err != nil {
		return l, err
	}
	b := make([]byte, linkBuffer)
	for i := range l.RoundTripsUS {
		began := time.Now()
		if _, err := c.Write(b[:pingBytes]); err != nil {
			return l, err
		}
		if _, err := io.ReadFull(c, b[:pingBytes]); err != nil {
			return l, err
		}
		l.RoundTripsUS[i] = float64(time.Since(began)) / 1e3
	}
	began := time.Now()
	for left := o.Bytes; left > 0; {
		n, err := c.Write(b[:min(left, linkBuffer)])
		if err != nil {
			return l, err
		}
		left -= uint64(n)
	}
	if _, err := io.ReadFull(c, b[:1]); err != nil {
		return l, err
	}
	l.StreamMS = api.Milliseconds(time.Since(began))
	return l, nil
}

// serveLink answers a measurement of another node.
func serveLink(c transport.Conn) {
	defer c.Close()
	if c.SetDeadline(time.Now().Add(linkTime)) != nil {
		return
	}
	b := make([]byte, linkBuffer)
	if _, err := io.ReadFull(c, b[:linkOrderSize]); err != nil {
		return
	}
	o, err := decodeLinkOrder(b[:linkOrderSize])
	if err != nil {
		return // the other node reports that the connection was closed
	}
	for range o.Pings {
		if _, err := io.ReadFull(c, b[:pingBytes]); err != nil {
			return
		}
		if _, err := c.Write(b[:pingBytes]); err != nil {
			return
		}
	}
	for left := o.Bytes; left > 0; {
		n, err := c.Read(b[:min(left, linkBuffer)])
		if err != nil {
			return
		}
		left -= uint64(n)
	}
	_, _ = c.Write(b[:1]) // if this fails, the other node reports it
}
