package placement

import (
	"bytes"
	"fmt"

	"millrace/internal/base/wire"
	"millrace/internal/kv"
	"millrace/resp"
)

// The meta group remembers the names of the cluster's last two claims on its bucket; see node/internal/tiering/owner. They change
// every minute, so they lie beside the map, whose changes wake all parts of a node. The key is built like mapKey. Its value:
//
//	+-----------+-------------+---------------+
//	| version 1 | latest text | previous text |
//	+-----------+-------------+---------------+
const (
	claimsKey     = "\x40\x00\x00\x06claimsm"
	claimsVersion = 1
	maxClaimBytes = 128
)

// Claims are the names of the last two claims. They are empty until there are any.
type Claims struct{ Latest, Previous string }

// IsClaimsKey reports whether the meta group keeps its Claims under key.
func IsClaimsKey(key []byte) bool { return string(key) == claimsKey }

func (c Claims) append(dst []byte) []byte {
	return wire.AppendBytes(wire.AppendBytes(append(dst, claimsVersion), c.Latest), c.Previous)
}

// DecodeClaims reads the stored Claims, or the reply to TIER.CLAIMS.
func DecodeClaims(b []byte) (Claims, error) {
	rest, known := bytes.CutPrefix(b, []byte{claimsVersion})
	r := wire.Reader{Rest: rest}
	c := Claims{Latest: string(r.Bytes()), Previous: string(r.Bytes())}
	if !known || !r.Done() {
		return Claims{}, fmt.Errorf("placement: the claims %.40q are damaged, or have the format of a later version", b)
	}
	return c, nil
}

func readClaims(r kv.Reader) (Claims, error) {
	b, ok, err := r.Get([]byte(claimsKey))
	if err != nil || !ok {
		return Claims{}, err
	}
	return DecodeClaims(b)
}

// claimsReply runs TIER.CLAIMS.
func claimsReply(r kv.Reader) (resp.Value, error) {
	c, err := readClaims(r)
	return resp.Bulk(c.append(nil)), err
}

// recordClaim runs TIER.CLAIM. It does nothing unless after is the latest claim, so that nodes may race to renew it.
func recordClaim(b kv.Batch, after, next []byte) (resp.Value, error) {
	if len(next) > maxClaimBytes {
		return resp.Err(fmt.Sprintf("ERR the name of a claim has at most %d bytes", maxClaimBytes)), nil
	}
	c, err := readClaims(b)
	if err != nil || c.Latest != string(after) {
		return resp.Int(0), err
	}
	return resp.Int(1), b.Set([]byte(claimsKey), Claims{Latest: string(next), Previous: c.Latest}.append(nil))
}
