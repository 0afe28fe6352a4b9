package peer

import (
	"crypto/hmac"
	"encoding/binary"
	"math"
	"net"
	"slices"
	"time"

	"millrace/internal/base/wire"
	"millrace/node/internal/membership"
)

// A dialler that has looked for a member, and is refused by a node of another cluster, sends one more message before it hangs up.
// That node may be the member's machine, started without its data; see membership.Doubt. Release 1.2 neither sends nor reads it.
//
//	D→A search | led u8 | silent u64, in ns | HMAC-SHA256(key, "millrace search" + transcript + the two fields) |
const labelSearch = "millrace search"

// searchFor returns the report on a member that was not found, and false for a node that the cluster map does not have.
func (p *Peers) searchFor(node string) (membership.Search, bool) {
	if p.cfg.Gate == nil {
		return membership.Search{}, false
	}
	claim, l := p.cfg.Gate.Claim(node), p.link(node)
	s := membership.Search{Led: claim.Led}
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := l.stats.LastContact; !last.IsZero() {
		s.Silent = max(time.Since(last), 1)
	}
	return s, claim.YouAt != ""
}

// sendSearch reports to the accepter that target is missed at its address. A failure is repeated with the next attempt to connect.
func (s *shaker) sendSearch(nc net.Conn, target string, hello, challenge, channel []byte) {
	if s.searchFor == nil {
		return
	}
	if search, isMember := s.searchFor(target); isMember {
		fields := binary.BigEndian.AppendUint64(wire.AppendBool(nil, search.Led), uint64(search.Silent))
		_ = writeMessage(nc, slices.Concat(fields, proof(s.key(), labelSearch, hello, challenge, slices.Concat(channel, fields))))
	}
}

// readSearch returns the dialler's report, or nil unless it sends one that proves the secret.
func (s *shaker) readSearch(nc net.Conn, hello, challenge, channel []byte) *membership.Search {
	b, err := readMessage(nc)
	if err != nil || len(b) < macSize {
		return nil
	}
	fields, mac := b[:len(b)-macSize], b[len(b)-macSize:]
	proved := slices.ContainsFunc(*s.keys.Load(), func(key []byte) bool {
		return hmac.Equal(mac, proof(key, labelSearch, hello, challenge, slices.Concat(channel, fields)))
	})
	r := wire.Reader{Rest: fields}
	search := membership.Search{Led: r.Bool(), Silent: time.Duration(min(r.U64(), math.MaxInt64))}
	if !proved || r.Bad {
		return nil
	}
	return &search
}
