package samefile

import (
	"crypto/sha256"

	"lukechampine.com/blake3"
)

// Sum identifies the content of a piece: the first half of its hash.
type Sum = [16]byte

// Hash is the function behind a Sum. If two nodes use different ones, they only find no equal pieces.
type Hash uint8

// Without the SHA instructions, which Intel has since Ice Lake, BLAKE3 is about ten times as fast.
const (
	SHA256 Hash = iota
	BLAKE3
)

// HashFor returns the hash of agents that have agreed on this version of package wire.
func HashFor(version uint32) Hash {
	const sinceBLAKE3 = 22
	if version < sinceBLAKE3 {
		return SHA256
	}
	return BLAKE3
}

// SumOf returns the checksum of a piece.
func (h Hash) SumOf(piece []byte) Sum {
	sum256 := sha256.Sum256
	if h == BLAKE3 {
		sum256 = blake3.Sum256
	}
	whole := sum256(piece)
	return Sum(whole[:])
}
