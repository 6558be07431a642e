package api

import "mosix/internal/id"

// Limits of a LinkRequest.
const (
	MaxLinkPings = 10_000
	MaxLinkBytes = 256 << 20
)

// LinkRequest is the body of POST /v1/link. It asks how fast the TLS connection to another node is.
type LinkRequest struct {
	To    id.Node `json:"to"`
	Pings int     `json:"pings"` // number of messages of 64 bytes that the other node sends back
	Bytes uint64  `json:"bytes"` // length of a stream to the other node
}

// Link answers a LinkRequest.
type Link struct {
	To           id.Node   `json:"to"`
	RoundTripsUS []float64 `json:"round_trips_us"` // round-trip time of each ping, in µs
	StreamMS     float64   `json:"stream_ms"`      // time until the last byte was acknowledged
}
