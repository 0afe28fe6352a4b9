package backup

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"

	"millrace/placement"
)

// A hashKey keys the hashes in tables. Those are not encrypted, so without a key they would confirm a guess at a small value.
//
// The machine that takes backups has no secret of its own, but it reads the IDs of the nodes, which are random and stand only in
// encrypted files of the repository. So a manifest has the key once for each node, sealed with that node's ID. The next backup
// recovers it, unless all nodes were replaced in between. Clients can read the ID of a node too, so the key is no secret from them.
type hashKey [sha256.Size]byte

// derive returns a secret for one purpose from the ID of a node.
func derive(purpose, nodeID string) [sha256.Size]byte {
	return sha256.Sum256([]byte("millrace backup " + purpose + " " + nodeID))
}

func labelOf(n placement.Node) string {
	label := derive("label", n.ID)
	return hex.EncodeToString(label[:8])
}

// hashKeyOf unseals a key. If none of the nodes can, it derives a new one, which is the same when a failed backup is repeated.
func hashKeyOf(sealed map[string][]byte, nodes []placement.Node) *hashKey {
	for _, n := range nodes {
		if key := hashKey(derive("seal", n.ID)); subtle.XORBytes(key[:], key[:], sealed[labelOf(n)]) == len(key) {
			return &key
		}
	}
	oldest := slices.MinFunc(nodes, func(a, b placement.Node) int { return cmp.Compare(a.Joined, b.Joined) })
	return new(hashKey(derive("key", oldest.ID)))
}

// seal returns k once for each node.
func (k *hashKey) seal(nodes []placement.Node) map[string][]byte {
	sealed := make(map[string][]byte)
	for _, n := range nodes {
		pad := derive("seal", n.ID)
		subtle.XORBytes(pad[:], pad[:], k[:])
		sealed[labelOf(n)] = pad[:]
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
