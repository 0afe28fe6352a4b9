package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/keyspace"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// SparedHead is the part of a head with which trims find the entries that groups hold; see retention/trim_spare.go.
// It is zero until a trim meets a group, from level.TrimsSpareJobs on.
//
//	+--------------------------------+---------------+---------------------------------------------------+
//	| HeldFrom, RetryFrom: short IDs | count uvarint | only if that is not 0: bytes uvarint,             |
//	|                                |               | CarefulUpTo: short ID, zone: a HeldHead           |
//	+--------------------------------+---------------+---------------------------------------------------+
type SparedHead struct {
	// Behind the zone, no entry before HeldFrom is pending or parked in any group, and none before RetryFrom is pending in
	// a group with retries, or unfiltered. A delivery lowers these bounds, and only a trim that reaches them raises them.
	HeldFrom  streamid.ID
	RetryFrom streamid.ID

	// All live entries before Zone.UpTo are spared. Zone.Free says where groups have let go of some since. Zone.LiveN is the
	// number of entries in the next chunk, if a trim by whole chunks has ended there, and otherwise zero.
	Zone  HeldHead
	Count uint64 // of the spared entries
	Bytes uint64 // about their part of SizesHead.Bytes

	// CarefulUpTo is zero unless entries were spared for an ordered group. A MINID up to it spares them too. It is streamid.Max from
	// the first trim that is careful for no group until one has got through the zone, so that no entry within a cap is evicted.
	CarefulUpTo streamid.ID

	Front *ZoneFront // a cache, which is not stored; nil: none
}

// None reports whether s needs no place in the head.
func (s *SparedHead) None() bool { return s.HeldFrom.IsZero() && s.RetryFrom.IsZero() && s.Count == 0 }

func (s *SparedHead) append(b []byte) []byte {
	b = s.HeldFrom.AppendShort(b)
	b = s.RetryFrom.AppendShort(b)
	b = binary.AppendUvarint(b, s.Count)
	if s.Count == 0 {
		return b
	}
	b = binary.AppendUvarint(b, s.Bytes)
	b = s.CarefulUpTo.AppendShort(b)
	return s.Zone.append(b)
}

func readSpared(r *keyspace.Reader) SparedHead {
	s := SparedHead{HeldFrom: protocol.ReadShortID(r), RetryFrom: protocol.ReadShortID(r), Count: r.Uvarint()}
	if s.Count > 0 {
		s.Bytes = r.Uvarint()
		s.CarefulUpTo = protocol.ReadShortID(r)
		s.Zone = readHeld(r)
	}
	return s
}

func (s *SparedHead) print() string {
	if s.None() {
		return ""
	}
	return fmt.Sprintf(" spared=[heldFrom=%v retryFrom=%v count=%d bytes=%d carefulUpTo=%v upTo=%v free=%v next=%d]",
		s.HeldFrom, s.RetryFrom, s.Count, s.Bytes, s.CarefulUpTo, s.Zone.UpTo, s.Zone.Free, s.Zone.LiveN)
}

// Has reports whether a live entry id is spared.
func (s *SparedHead) Has(id streamid.ID) bool { return id.Less(s.Zone.UpTo) }

// hold notes that the entry id has become pending or parked in a group. retried means that it counts for RetryFrom.
func (s *SparedHead) hold(id streamid.ID, retried bool) {
	s.HeldFrom = streamid.Lesser(s.HeldFrom, id)
	if retried {
		s.RetryFrom = streamid.Lesser(s.RetryFrom, id)
	}
}

// Forget notes that n entries of the chunk c are about to be deleted. The last of them is id.
func (s *SparedHead) Forget(c *Chunk, id streamid.ID, n uint64) {
	if !s.Has(id) {
		return
	}
	s.Count -= n
	s.Bytes -= min(s.Bytes, ShareOf(c.Bytes, n, c.Total))
	if s.Count == 0 {
		*s = SparedHead{HeldFrom: s.HeldFrom, RetryFrom: s.RetryFrom}
	}
}

// Unspared returns the number of entries of h that no trim has passed.
func (h *Head) Unspared() uint64 { return h.Length - h.Spared.Count }

// UnsparedFrom returns a lower bound of these entries.
func (h *Head) UnsparedFrom() streamid.ID { return streamid.Greater(h.First, h.Spared.Zone.UpTo) }

// LetGo notes that a group no longer holds the entries from from to to, or some of them.
func (h *Head) LetGo(from, to streamid.ID) {
	h.Held.LetGo(from, to)
	h.Spared.Zone.LetGo(from, to)
}

// switchRetries notes that g gets retries, or loses them.
func (h *Head) switchRetries(g *Group) {
	if g.Pending > 0 {
		h.Spared.hold(g.MinPending, true)
		h.Spared.Zone.LetGo(g.MinPending, g.MaxPending)
	}
}

// ZoneFront caches the first entries behind the zone, which must be hot. Any other deletion drops it. Replicas may differ in what they
// hold here, so no result, no write and no unit depends on it.
type ZoneFront struct {
	From     streamid.ID // the end of the zone for which it is valid
	First    streamid.ID // the first entry from there on; 0-0: it has to be read
	Erasures []Erasure   // of First and the next entries; empty if First was in the open block
	Chunk    Chunk       // the chunk of First, or an earlier one; never Head.Tail, because that grows
}

// An Erasure says how to delete a stored entry, once those before it in ZoneFront are deleted.
type Erasure struct {
	ID      streamid.ID
	Last    streamid.ID // of its block
	Holes   Holes       // of its block afterwards, or before if the block goes
	IsAlone bool
	Empties bool // whether it is the last live entry of its block
}
