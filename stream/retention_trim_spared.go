package streams

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
)

// sparedHead is the part of a head with which trims find the entries that groups hold; see retention_trim_spare.go.
// It is zero until a trim meets a group, from level.TrimsSpareJobs on.
//
//	+--------------------------------+---------------+---------------------------------------------------+
//	| heldFrom, retryFrom: short IDs | count uvarint | only if that is not 0: bytes uvarint,             |
//	|                                |               | carefulUpTo: short ID, zone: a heldHead           |
//	+--------------------------------+---------------+---------------------------------------------------+
type sparedHead struct {
	// Behind the zone, no entry before heldFrom is pending or parked in any group, and none before retryFrom is pending in
	// a group with retries, or unfiltered. A delivery lowers these bounds, and only a trim that reaches them raises them.
	heldFrom  ID
	retryFrom ID

	// All live entries before zone.upTo are spared. zone.free says where groups have let go of some since. zone.liveN is the
	// number of entries in the next chunk, if a trim by whole chunks has ended there, and otherwise zero.
	zone  heldHead
	count uint64 // of the spared entries
	bytes uint64 // about their part of sizesHead.bytes

	// carefulUpTo is zero unless entries were spared for an ordered group. A MINID up to it spares them too. It is MaxID from
	// the first trim that is careful for no group until one has got through the zone, so that no entry within a cap is evicted.
	carefulUpTo ID

	front *zoneFront // a cache, which is not stored; nil: none
}

func (s *sparedHead) none() bool { return s.heldFrom.IsZero() && s.retryFrom.IsZero() && s.count == 0 }

func (s *sparedHead) append(b []byte) []byte {
	b = s.heldFrom.appendShort(b)
	b = s.retryFrom.appendShort(b)
	b = binary.AppendUvarint(b, s.count)
	if s.count == 0 {
		return b
	}
	b = binary.AppendUvarint(b, s.bytes)
	b = s.carefulUpTo.appendShort(b)
	return s.zone.append(b)
}

func readSpared(r *keyspace.Reader) sparedHead {
	s := sparedHead{heldFrom: readShortID(r), retryFrom: readShortID(r), count: r.Uvarint()}
	if s.count > 0 {
		s.bytes = r.Uvarint()
		s.carefulUpTo = readShortID(r)
		s.zone = readHeld(r)
	}
	return s
}

func (s *sparedHead) print() string {
	if s.none() {
		return ""
	}
	return fmt.Sprintf(" spared=[heldFrom=%v retryFrom=%v count=%d bytes=%d carefulUpTo=%v upTo=%v free=%v next=%d]",
		s.heldFrom, s.retryFrom, s.count, s.bytes, s.carefulUpTo, s.zone.upTo, s.zone.free, s.zone.liveN)
}

// has reports whether a live entry id is spared.
func (s *sparedHead) has(id ID) bool { return id.Less(s.zone.upTo) }

// hold notes that the entry id has become pending or parked in a group. retried means that it counts for retryFrom.
func (s *sparedHead) hold(id ID, retried bool) {
	s.heldFrom = minID(s.heldFrom, id)
	if retried {
		s.retryFrom = minID(s.retryFrom, id)
	}
}

// forget notes that n entries of the chunk c are about to be deleted. The last of them is id.
func (s *sparedHead) forget(c *chunk, id ID, n uint64) {
	if !s.has(id) {
		return
	}
	s.count -= n
	s.bytes -= min(s.bytes, share(c.Bytes, n, c.Total))
	if s.count == 0 {
		*s = sparedHead{heldFrom: s.heldFrom, retryFrom: s.retryFrom}
	}
}

// unspared returns the number of entries of h that no trim has passed.
func (h *Head) unspared() uint64 { return h.Length - h.spared.count }

// unsparedFrom returns a lower bound of these entries.
func (h *Head) unsparedFrom() ID { return maxID(h.First, h.spared.zone.upTo) }

// letGo notes that a group no longer holds the entries from from to to, or some of them.
func (h *Head) letGo(from, to ID) {
	h.held.letGo(from, to)
	h.spared.zone.letGo(from, to)
}

// switchRetries notes that g gets retries, or loses them.
func (h *Head) switchRetries(g *group) {
	if g.pending > 0 {
		h.spared.hold(g.minPending, true)
		h.spared.zone.letGo(g.minPending, g.maxPending)
	}
}

// limitCareful follows a move of g. After a move backwards, fewer MINIDs are careful for it.
func (tx *Tx) limitCareful(h *Head, g *group) {
	if upTo := following(g.delivered); g.ordered() && upTo.Less(h.spared.carefulUpTo) {
		h.spared.carefulUpTo = upTo
		tx.dirty(h)
	}
}

// forgetSpared makes the next trim begin at the first entry of h again. It precedes changes that the zone cannot follow: cold
// blocks that may lie across its end, IDs that become free again, and trims that drop whole chunks without a look at it.
func (tx *Tx) forgetSpared(h *Head) error {
	if h.spared.none() {
		return nil
	}
	if h.spared.count > 0 {
		groups, err := tx.listGroups(h)
		if err != nil {
			return err
		}
		if err := tx.Step(len(groups)); err != nil {
			return err
		}
		for _, g := range groups {
			tx.countUnspared(h, g)
		}
	}
	h.spared = sparedHead{}
	tx.dirty(h)
	return nil
}

// firstUnsparedChunk returns the chunk of the first entry of h that is not spared, of which there must be one. It never searches
// backward from the end of the zone, because it would cross the tombstones of all chunks that trims have deleted there.
func (tx *Tx) firstUnsparedChunk(h *Head) (chunk, error) {
	if h.spared.count == 0 {
		return tx.frontChunk(h)
	}
	first := h.spared.zone.upTo
	if h.isCold(first) {
		c, _, err := tx.nextChunk(h, first)
		return c, err
	}
	return tx.chunkBehindZone(h)
}

// checkSpared verifies the number of spared entries, and the bounds of the pending ones.
func (c *valueCheck) checkSpared(err *keyspace.Findings) {
	h, s := c.head, &c.head.spared
	if s.none() {
		return
	}
	count := uint64(0)
	for _, n := range c.cold.chunks {
		if s.has(n.Last) {
			count += n.Live
		}
	}
	for e := range c.stored.live(h) {
		if !s.has(e.id) {
			break
		}
		count++
	}
	err.Count("spared entries", s.count, count)
	for _, g := range c.groups {
		if g.group == nil || h.Length == 0 {
			continue
		}
		bound := s.heldFrom
		if g.group.retry.on() {
			bound = s.retryFrom
		}
		for id, p := range g.pending {
			isOverlooked := !id.Less(h.unsparedFrom()) && id.Less(bound) && !g.group.hides(p)
			err.That(!isOverlooked, "%v is pending, and trims look only from %v on", id, bound)
		}
	}
}
