package backup

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"
)

// A hashKey keys the hashes in tables. Those are not encrypted, so without a key they would confirm a guess at a small value.
//
// The machine that takes backups has no secret of its own, but it may read one of each node. So a manifest has the key once for
// each node, sealed with that node's secret. The next backup recovers it, unless all nodes were replaced in between.
type hashKey [sha256.Size]byte

// derive returns a secret for one purpose from that of a node.
func derive(purpose, secret string) [sha256.Size]byte {
	return sha256.Sum256([]byte("millrace backup " + purpose + " " + secret))
}

func labelOf(secret string) string {
	label := derive("label", secret)
	return hex.EncodeToString(label[:8])
}

// hashKeyOf unseals a key. If none of the secrets can, it derives a new one, which is the same when a failed backup is repeated.
func hashKeyOf(sealed map[string][]byte, secrets []string) *hashKey {
	for _, secret := range secrets {
		if key := hashKey(derive("seal", secret)); subtle.XORBytes(key[:], key[:], sealed[labelOf(secret)]) == len(key) {
			return &key
		}
	}
	return new(hashKey(derive("key", slices.Min(secrets))))
}

// seal returns k once for each secret.
func (k *hashKey) seal(secrets []string) map[string][]byte {
	sealed := make(map[string][]byte)
	for _, secret := range secrets {
		pad := derive("seal", secret)
		subtle.XORBytes(pad[:], pad[:], k[:])
		sealed[labelOf(secret)] = pad[:]
	}
	return sealed
}

func (k *hashKey) sum(b []byte) [16]byte {
	h := sha256.New()
	h.Write(k[:])
	h.Write(b)
	var sum [sha256.Size]byte
	return [16]byte(h.Sum(sum[:0]))
}

// salt returns the bytes that begin the encrypted files of a layer, because the name of a file is the plain hash of its content.
func (k *hashKey) salt() []byte {
	sum := k.sum(nil)
	return sum[:saltBytes]
}
