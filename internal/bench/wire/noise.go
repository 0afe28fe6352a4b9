package wire

import (
	"encoding/binary"
	"math/rand/v2"
)

// Noise makes values that do not compress and do not repeat. It is not safe for concurrent use.
// Values that are built in advance would repeat, so that a block of many entries would compress.
type Noise struct{ pcg rand.PCG }

// NewNoise returns a source with a seed of its own.
func NewNoise() *Noise {
	n := &Noise{}
	n.pcg.Seed(rand.Uint64(), rand.Uint64())
	return n
}

// Fill overwrites b with random bytes.
func (n *Noise) Fill(b []byte) {
	for ; len(b) >= 8; b = b[8:] {
		binary.LittleEndian.PutUint64(b, n.pcg.Uint64())
	}
	var rest [8]byte
	binary.LittleEndian.PutUint64(rest[:], n.pcg.Uint64())
	copy(b, rest[:])
}

// Renew gives each request of a batch a new value. ends holds the end of each request. A request
// ends with its value of size bytes and CRLF, both in the Redis protocol and in that of NATS.
func (n *Noise) Renew(batch []byte, ends []int, size int) {
	for _, end := range ends {
		n.Fill(batch[end-2-size : end-2])
	}
}
