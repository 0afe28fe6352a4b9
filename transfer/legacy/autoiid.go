package legacy

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"math/bits"
	"slices"

	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

const autoIIDBytes = 16

// autoIID returns the idempotent ID that IDMPAUTO gives an entry at level 1: the sum of the first halves of the SHA-256 of its pairs.
func autoIID(words [][]byte) []byte {
	var hi, lo, carry uint64
	for i := 0; i+1 < len(words); i += 2 {
		sum := sha256.Sum256(slices.Concat(binary.AppendUvarint(nil, uint64(len(words[i]))), words[i], words[i+1]))
		lo, carry = bits.Add64(lo, binary.BigEndian.Uint64(sum[8:]), 0)
		hi, _ = bits.Add64(hi, binary.BigEndian.Uint64(sum[:]), carry)
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, hi), lo)
}

// renewAutoIIDs replaces the idempotent IDs that IDMPAUTO made with those that it makes today, so that the
// new cluster knows a repeat. That needs the fields, so it cannot be done for an entry that was deleted.
func renewAutoIIDs(k *rdb.Key) {
	candidates := make(map[streamid.ID][]*rdb.IID)
	for _, p := range k.Stream.IDMP.Producers {
		for i := range p.IIDs {
			if iid := &p.IIDs[i]; len(iid.Text) == autoIIDBytes {
				candidates[iid.Entry] = append(candidates[iid.Entry], iid)
			}
		}
	}
	if len(candidates) == 0 {
		return
	}
	for c := range k.Chunks {
		for _, e := range c.Entries {
			for _, iid := range candidates[e.ID] {
				if bytes.Equal(iid.Text, autoIID(e.Words)) {
					iid.Text = protocol.AutoIID(e.Words)
				}
			}
		}
	}
}
