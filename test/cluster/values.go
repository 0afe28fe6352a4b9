package cluster

import (
	cryptorand "crypto/rand"
	enc "encoding/binary"
	"math/rand/v2"
)

// Noise returns bytes that cannot be compressed.
func Noise(n int) []byte {
	b := make([]byte, n)
	_, _ = cryptorand.Read(b) // it never fails
	return b
}

// PayloadBytes is the size of a Payload.
const PayloadBytes = 4 << 10

// Payload returns the value of entry j of stream s. It cannot be compressed.
func Payload(s, j int) string {
	var seed [32]byte
	enc.BigEndian.PutUint64(seed[:], uint64(s))
	enc.BigEndian.PutUint64(seed[8:], uint64(j))
	b := make([]byte, PayloadBytes)
	_, _ = rand.NewChaCha8(seed).Read(b) // it never fails
	return string(b)
}
