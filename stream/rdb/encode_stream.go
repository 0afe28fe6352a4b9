package rdb

import (
	"cmp"
	"slices"
)

// EncodeStream returns the payload of a stream. It uses the oldest type that can hold the
// stream, but not one older than Redis 7.0, so that as many servers as possible can read it.
// Deleted entries are left out of the chunks.
func EncodeStream(s *Stream) []byte {
	kind, version := byte(typeStream2), uint16(versionStream2)
	if s.IDMP != nil {
		kind, version = typeStream4, versionStream4
	}
	inactive := false
	for _, g := range s.Groups {
		for _, p := range g.Pending {
			if p.Owner == Nobody {
				kind, version = typeStream5, versionStream5
			}
		}
		for _, c := range g.Consumers {
			inactive = inactive || c.ActiveMS != c.SeenMS
		}
	}
	b := appendLength([]byte{kind}, uint64(len(s.Chunks)))
	for i := range s.Chunks {
		b = appendChunk(b, &s.Chunks[i])
	}
	b = appendAfterChunks(b, kind, s, s.First())
	if kind >= typeStream4 {
		b = appendIDMP(b, s.IDMP)
	}
	if kind == typeStream2 && inactive {
		b = append(b, activeTrailer...)
		for _, g := range s.Groups {
			for _, c := range g.Consumers {
				b = appendTime(b, c.ActiveMS)
			}
		}
	}
	return seal(appendProperties(b, s), version)
}

// appendAfterChunks appends the counts and the groups of a stream.
func appendAfterChunks(b []byte, kind byte, s *Stream, first ID) []byte {
	b = appendID(appendLength(b, s.Length), s.Last)
	b = appendLength(appendID(appendID(b, first), s.MaxDeleted), s.Added)
	b = appendLength(b, uint64(len(s.Groups)))
	for i := range s.Groups {
		b = appendGroup(b, kind, &s.Groups[i])
	}
	return b
}

// appendProperties appends the trailer with properties, if s has any.
func appendProperties(b []byte, s *Stream) []byte {
	without := len(b)
	b = append(b, propertyTrailer...)
	if s.Fence != 0 {
		b = appendLength(append(b, propertyFence), s.Fence)
	}
	if s.Policy != nil {
		b = appendString(append(b, propertyPolicy), s.Policy)
	}
	for _, e := range s.Ends {
		b = appendTime(appendID(append(b, propertyEnd), e.ID), e.AtMS)
	}
	if len(s.Compact) > 0 {
		b = appendString(append(b, propertyCompact), s.Compact)
	}
	if s.Tickets > 0 {
		b = appendLength(append(b, propertyTickets), s.Tickets)
	}
	for _, e := range s.Scheduled {
		b = appendString(appendID(append(b, propertyScheduled), e.Ticket), e.Record)
	}
	if c := s.Counts; c.Trimmed > 0 || c.TrimmedPending > 0 {
		b = appendLength(appendLength(append(b, propertyCounts), c.Trimmed), c.TrimmedPending)
	}
	for i := range s.Groups {
		if c := s.Groups[i].Counts; c != (GroupCounts{}) {
			b = appendLength(appendLength(appendLength(append(b, propertyGroupCounts), uint64(i)), c.Missed), c.Keyless)
		}
		if p := s.Groups[i].Policy; p != nil {
			b = appendString(appendLength(append(b, propertyGroup), uint64(i)), p)
		}
		if o := s.Groups[i].Order; o != nil {
			b = appendString(appendString(appendLength(append(b, propertyOrder), uint64(i)), o.Field), o.Keys)
			b = appendLength(b, uint64(len(o.Parked)))
			for _, id := range o.Parked {
				b = appendID(b, id)
			}
		}
	}
	if len(b) == without+len(propertyTrailer) {
		return b[:without]
	}
	return b
}

func appendGroup(b []byte, kind byte, g *Group) []byte {
	b = appendID(appendString(b, g.Name), g.Delivered)
	b = appendLength(b, uint64(g.EntriesRead))
	b = appendLength(b, uint64(len(g.Pending)))
	owned := make([][]ID, len(g.Consumers))
	var released []Pending
	for _, p := range g.Pending {
		b = appendLength(appendTime(appendRawID(b, p.ID), p.DeliveredMS), p.Deliveries)
		if p.Owner == Nobody {
			released = append(released, p)
		} else {
			owned[p.Owner] = append(owned[p.Owner], p.ID)
		}
	}
	b = appendLength(b, uint64(len(g.Consumers)))
	for i, c := range g.Consumers {
		b = appendTime(appendString(b, c.Name), c.SeenMS)
		if kind >= typeStream3 {
			b = appendTime(b, c.ActiveMS)
		}
		b = appendLength(b, uint64(len(owned[i])))
		for _, id := range owned[i] {
			b = appendRawID(b, id)
		}
	}
	if kind >= typeStream5 {
		slices.SortFunc(released, func(a, b Pending) int { return cmp.Compare(a.Place, b.Place) })
		b = appendLength(b, uint64(len(released)))
		for _, p := range released {
			b = appendRawID(b, p.ID)
		}
	}
	return b
}

func appendIDMP(b []byte, m *IDMP) []byte {
	b = appendLength(appendLength(b, m.Seconds), m.MaxSize)
	b = appendLength(b, uint64(len(m.Producers)))
	for _, p := range m.Producers {
		b = appendLength(appendString(b, p.Name), uint64(len(p.IIDs)))
		for _, iid := range p.IIDs {
			b = appendID(appendString(b, iid.Text), iid.Entry)
		}
	}
	return appendLength(appendLength(b, m.Added), m.Duplicates)
}
