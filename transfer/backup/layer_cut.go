package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
)

const (
	// A chunk ends with the record that takes it to an eighth of its section, within these bounds. A change to one record
	// stores its chunk again, and each chunk costs 22 bytes in the table.
	minChunk, maxChunk = 256, 1 << 10
	// maxLayers bounds the layers of a span, and so the files that are read for it.
	maxLayers = 12
)

var errCutShort = errors.New("a piece is cut short")

// A base is an earlier layer whose records a span may use.
type base struct {
	Layer
	chunks []chunk
}

// A cutter divides the pieces of a span into the records that its bases have, and a new layer with the others. In its
// extents, layer 0 is the new one, and layer i is bases[i-1].
type cutter struct {
	key   *hashKey
	bases []base
	known map[uint32][]placedChunk // the chunks of the bases, by their anchors
	used  []int                    // bytes, by layer

	data, names []byte
	table       table
}

type placedChunk struct {
	sum [16]byte
	extent
}

func newCutter(key *hashKey, bases []base) *cutter {
	c := &cutter{key: key, bases: bases, known: make(map[uint32][]placedChunk), used: make([]int, len(bases)+1), data: key.salt(), names: key.salt()}
	for i, b := range bases {
		offset := saltBytes
		for _, one := range b.chunks {
			c.known[one.anchor] = append(c.known[one.anchor], placedChunk{one.sum, extent{i + 1, offset, one.bytes}})
			offset += one.bytes
		}
	}
	return c
}

// addKnown takes a piece that an earlier recipe describes, without its content. layers are those that the recipe counts.
// It does nothing and returns false if the recipe needs a layer that is no base.
func (c *cutter) addKnown(earlier recipe, layers []Layer) bool {
	r := recipe{sum: earlier.sum}
	for _, e := range earlier.extents {
		i := slices.IndexFunc(c.bases, func(b base) bool { return e.layer < len(layers) && b.Table == layers[e.layer].Table })
		if i < 0 {
			return false
		}
		r.add(extent{i + 1, e.offset, e.bytes})
	}
	c.finishPiece(r)
	return true
}

// add takes a piece. It looks for a known chunk at each record, so that it finds the old entries wherever new ones have moved them.
func (c *cutter) add(sum [32]byte, piece []byte) error {
	r, newFrom := recipe{sum: sum}, 0
	for at := 0; at < len(piece); {
		key, size := recordAt(piece[at:])
		if size == 0 {
			return errCutShort
		}
		e, ok := c.find(key, piece[at:])
		if !ok {
			at += size
			continue
		}
		c.addNew(&r, piece[newFrom:at])
		r.add(e)
		at += e.bytes
		newFrom = at
	}
	c.addNew(&r, piece[newFrom:])
	c.finishPiece(r)
	return nil
}

func (c *cutter) finishPiece(r recipe) {
	for _, e := range r.extents {
		c.used[e.layer] += e.bytes
	}
	c.table.pieces = append(c.table.pieces, r)
}

// recordAt returns the key and the size of the first record of a piece. The size is zero if there is no whole record.
func recordAt(piece []byte) (key []byte, size int) {
	r := wire.Reader{Rest: piece}
	key = r.Bytes()
	if r.Bytes(); r.Bad {
		return nil, 0
	}
	return key, len(piece) - len(r.Rest)
}

// find returns the longest known chunk that rest begins with. key is its first key.
func (c *cutter) find(key, rest []byte) (best extent, ok bool) {
	if len(c.known) == 0 {
		return best, false
	}
	for _, p := range c.known[c.anchor(key)] {
		if best.bytes < p.bytes && p.bytes <= len(rest) && c.key.sum(rest[:p.bytes]) == p.sum {
			best = p.extent
		}
	}
	return best, best.bytes > 0
}

func (c *cutter) anchor(key []byte) uint32 {
	sum := c.key.sum(key)
	return binary.BigEndian.Uint32(sum[:])
}

// addNew appends records to the new layer. Only small sections share a chunk, so that the entries of a stream
// are not stored again when its metadata or its groups change.
func (c *cutter) addNew(r *recipe, records []byte) {
	if len(records) == 0 {
		return
	}
	r.add(extent{0, len(c.data), len(records)})
	c.data = append(c.data, records...)
	from := 0 // of the chunk
	cutAt := func(at int) {
		if at > from {
			key, _ := recordAt(records[from:])
			c.table.chunks = append(c.table.chunks, chunk{c.anchor(key), c.key.sum(records[from:at]), at - from})
			from = at
		}
	}
	for at := 0; at < len(records); {
		size := sectionBytes(records[at:])
		large, end, target := size >= minChunk, at+size, min(max(size/8, minChunk), maxChunk)
		if large {
			cutAt(at)
		}
		for at < end {
			key, n := recordAt(records[at:])
			if name, isHead := keyspace.ParseMetaKey(key); isHead {
				c.names = wire.AppendBytes(c.names, name)
			}
			if at += n; at-from >= target {
				cutAt(at)
			}
		}
		if large {
			cutAt(at)
		}
	}
	cutAt(len(records))
}

// sectionBytes returns the size of the first records that are in one section.
func sectionBytes(records []byte) (size int) {
	first, _ := recordAt(records)
	for size < len(records) {
		key, n := recordAt(records[size:])
		if !bytes.Equal(sectionOf(key), sectionOf(first)) {
			break
		}
		size += n
	}
	return size
}

// usedBases returns the bases that the pieces need, each with its Used, and renumbers the extents to match. It ends the work of c.
func (c *cutter) usedBases() (bases []base) {
	number := make([]int, len(c.used))
	for i, b := range c.bases {
		if b.Used = int64(c.used[i+1]); b.Used > 0 {
			bases = append(bases, b)
			number[i+1] = len(bases)
		}
	}
	for _, p := range c.table.pieces {
		for i := range p.extents {
			p.extents[i].layer = number[p.extents[i].layer]
		}
	}
	return bases
}

// withoutSmallest returns the bases to keep when there are too many. The records of the others go into the new layer. It also drops
// each base that is no larger than those dropped before it together, so that a record is stored again only when its layer doubles.
func withoutSmallest(bases []base) []base {
	slices.SortStableFunc(bases, func(a, b base) int { return cmp.Compare(a.Used, b.Used) })
	for dropped := int64(0); len(bases) >= maxLayers || len(bases) > 0 && bases[0].Used <= dropped; bases = bases[1:] {
		dropped += bases[0].Used
	}
	return bases
}
