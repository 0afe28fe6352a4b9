package store

import (
	"slices"

	"millrace/internal/format/changes"
	"millrace/internal/keyspace"
)

// Walk is one step of a read that visits many streams, such as a census. It counts its work, so that the caller can end the step.
type Walk struct {
	Tx   *Tx
	Work int // records that were read; a long name counts as several
}

// Read counts a record with this name as read.
func (c *Walk) Read(name []byte) { c.Work += 1 + len(name)/256 }

// Describe implements keyspace.Counted.
func (h *Head) Describe(out *changes.Key) {
	switch {
	case h.IsRoot():
		out.Kind = changes.Root
	case h.IsPartition():
		out.Kind = changes.Partition
	default:
		out.Kind = changes.Stream
	}
	out.Bytes, out.Added, out.LastMS, out.Groups, out.Scheduled = h.EstimatedBytes(), h.Added, h.Last.MS, h.GroupCount, h.Sched.Count
	if h.HasCold() {
		out.ColdEntries, out.ColdBytes, out.ColdSegments = h.Tier.Entries, h.Tier.Bytes, h.Tier.Segments
	}
}

// EstimatedBytes returns about the size of all entries of h.
func (h *Head) EstimatedBytes() uint64 {
	if h.HasCold() && h.Measured() { // the newest entries say little about years of them
		return h.Policy.Sizes.Bytes
	}
	return h.Tail.Bytes / max(h.Tail.Total, 1) * h.Length
}

// Stream returns the head at name, or nil if that is not a living stream.
func (c *Walk) Stream(name []byte) (*Head, error) {
	c.Read(name)
	if c.Tx.State != nil { // in a record, the stream may only be in memory
		h, _, err := c.Tx.Stream(name)
		if err != nil || h == nil {
			return nil, err
		}
		return h, c.Tx.WriteOut(&h.Key)
	}
	k, err := c.Tx.ReadKey(name)
	if k == nil || k.Type != keyspace.TypeStream || c.Tx.Lapsed(k) {
		return nil, err
	}
	return HeadOf(k), nil
}

// EachGroup calls f with the groups of h from a name on, until it returns false or an error.
func (c *Walk) EachGroup(h *Head, from []byte, f func(*Group) (bool, error)) error {
	if h.GroupCount == 0 {
		return nil
	}
	prefix := append(slices.Clip(h.Prefix), KindGroup)
	return c.Tx.ScanHot(slices.Concat(prefix, from), keyspace.After(prefix), func(key, value []byte) (bool, error) {
		g, err := DecodeGroup(key[len(prefix):], value)
		if err != nil {
			return false, err
		}
		c.Read(g.Name)
		return f(g)
	})
}

// PageRoom is the room that a page has left.
type PageRoom struct{ Items, Bytes int }

// Full reports whether the page has no room left.
func (r PageRoom) Full() bool { return r.Items <= 0 || r.Bytes <= 0 }

// Take counts an item of so many bytes, and reports whether there is room for another.
func (r *PageRoom) Take(bytes int) bool {
	r.Items--
	r.Bytes -= bytes
	return !r.Full()
}
