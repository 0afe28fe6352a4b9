package hll

import (
	"encoding/binary"
	"math/bits"
)

// maxRank is the rank of a hash whose bits above the index are all zero.
const maxRank = 64 - indexBits + 1

// locate returns the register of an element, and the element's rank.
func locate(element []byte) (index int, rank uint8) {
	h := murmur(element)
	return int(h % numRegisters), uint8(min(bits.TrailingZeros64(h>>indexBits)+1, maxRank))
}

// murmur is Austin Appleby's MurmurHash64A with the seed that Redis uses.
func murmur(b []byte) uint64 {
	const seed, factor, shift = 0xadc83b19, 0xc6a4a7935bd1e995, 47
	h := seed ^ uint64(len(b))*factor
	for ; len(b) >= 8; b = b[8:] {
		word := binary.LittleEndian.Uint64(b) * factor
		h = (h ^ (word^word>>shift)*factor) * factor
	}
	if len(b) > 0 {
		var last [8]byte
		copy(last[:], b)
		h = (h ^ binary.LittleEndian.Uint64(last[:])) * factor
	}
	h = (h ^ h>>shift) * factor
	return h ^ h>>shift
}
