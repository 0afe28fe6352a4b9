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
