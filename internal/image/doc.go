// Package image defines the state of a family that is sent in a move: processes, threads,
// registers, areas, signals, timers, credentials. Its one invariant: an image is complete. State
// that an image cannot hold stays in the shadow, or the process is refused before the move.
package image
