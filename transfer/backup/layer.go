package backup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"

	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// A node hands the state out in pieces of about 300 kB. One new entry in each of many small streams changes all of them. So a backup
// stores only the records that the one before did not have, and says where the others are:
//
//	backup 1    layer A:  head a1 a2 a3 head b1 b2       pieces = A
//	backup 2    layer B:  head a4 head b3                pieces = B(head) A(a1 a2 a3) B(a4 head) A(b1 b2) B(b3)
//
// A span names its layers itself, so a backup needs no other manifest, and a prune deletes whole files.

// Span is some adjacent pieces of a shard's state.
type Span struct {
	Sum   string `json:"sum"`   // of the sums of its pieces
	Start string `json:"start"` // the position of its first key
	Mark  string `json:"mark"`  // a keyed hash of that key
	Bytes int64  `json:"bytes"`
	// Layers have its records. The first one was written for it, so its table lists the pieces.
	Layers []Layer `json:"layers"`
}

// Layer is the records that were new in one span of one backup.
type Layer struct {
	Data  Piece `json:"data"`  // a salt, and the records as pieces have them
	Names Piece `json:"names"` // the salt, and each name whose metadata is in Data, with its length before it
	Table Piece `json:"table"` // not encrypted, because the next backup reads it
	Used  int64 `json:"used"`  // the bytes of Data that the span needs
}

func (l *Layer) files() []Piece { return []Piece{l.Data, l.Names, l.Table} }

// needs returns the files from which the pieces of s are put together.
func (s *Span) needs() []Piece {
	files := []Piece{s.Layers[0].Table}
	for _, l := range s.Layers {
		files = append(files, l.Data)
	}
	return files
}

// sectionOf returns the start of a key that tells no name: the slot, the length of a name or the number of a value, and the kind.
func sectionOf(key []byte) []byte {
	const slotAndLength = 4
	if len(key) < slotAndLength {
		return key
	}
	switch binary.BigEndian.Uint16(key[2:]) {
	case keyspace.ValueLen:
		return key[:min(len(key), keyspace.ValuePrefixLen+1)]
	case kv.SystemLen:
		return key[:min(len(key), keyspace.SystemPrefixLen)]
	}
	return key[:slotAndLength]
}

// positionOf returns the section of a key as text. A greater key never has a lower position.
func positionOf(key []byte) string { return hex.EncodeToString(sectionOf(key)) }

// A table describes the chunks of a layer, and the pieces of the span that the layer was written for. Numbers are uvarints.
//
//	+--------+---+----------+---+----------+
//	| u8 = 1 | n | n chunks | m | m pieces |
//	+--------+---+----------+---+----------+
//
//	a chunk:  anchor u32 | sum, 16 bytes | bytes
//	a piece:  SHA-256, 32 bytes | k | k extents, each: layer | offset | bytes
type table struct {
	chunks []chunk // they follow each other in the data, after the salt
	pieces []recipe
}

const (
	tableVersion = 1
	saltBytes    = 16
)

// A chunk is some adjacent records, by which a later backup recognises them.
type chunk struct {
	anchor uint32   // a keyed hash of the first key
	sum    [16]byte // a keyed hash of all bytes
	bytes  int
}

// A recipe says how a piece is put together.
type recipe struct {
	sum     [sha256.Size]byte
	extents []extent
}

// An extent is a part of the data of a layer.
type extent struct{ layer, offset, bytes int }

// add appends an extent, or extends the last one.
func (r *recipe) add(e extent) {
	if n := len(r.extents); n > 0 {
		if last := &r.extents[n-1]; last.layer == e.layer && last.offset+last.bytes == e.offset {
			last.bytes += e.bytes
			return
		}
	}
	r.extents = append(r.extents, e)
}

func (t *table) encode() []byte {
	b := binary.AppendUvarint([]byte{tableVersion}, uint64(len(t.chunks)))
	for _, c := range t.chunks {
		b = append(binary.BigEndian.AppendUint32(b, c.anchor), c.sum[:]...)
		b = binary.AppendUvarint(b, uint64(c.bytes))
	}
	b = binary.AppendUvarint(b, uint64(len(t.pieces)))
	for _, p := range t.pieces {
		b = binary.AppendUvarint(append(b, p.sum[:]...), uint64(len(p.extents)))
		for _, e := range p.extents {
			b = keyspace.AppendUvarints(b, uint64(e.layer), uint64(e.offset), uint64(e.bytes))
		}
	}
	return b
}

var errTable = errors.New("it is no table of a layer")

func decodeTable(b []byte) (*table, error) {
	t, r := new(table), wire.Reader{Rest: b}
	number := func() int {
		n := r.Uvarint()
		r.Require(n <= maxPieceBytes)
		return int(n)
	}
	r.Require(r.U8() == tableVersion)
	for n := number(); n > 0 && !r.Bad; n-- {
		c := chunk{anchor: r.U32()}
		copy(c.sum[:], r.Take(uint64(len(c.sum))))
		c.bytes = number()
		r.Require(c.bytes > 0)
		t.chunks = append(t.chunks, c)
	}
	for n := number(); n > 0 && !r.Bad; n-- {
		var p recipe
		copy(p.sum[:], r.Take(sha256.Size))
		for k := number(); k > 0 && !r.Bad; k-- {
			p.extents = append(p.extents, extent{number(), number(), number()})
		}
		t.pieces = append(t.pieces, p)
	}
	if !r.Done() {
		return nil, errTable
	}
	return t, nil
}

// assemble returns the pieces of s, and checks their sums. files has the contents of s.needs.
func (s *Span) assemble(files map[string][]byte) (pieces [][]byte, err error) {
	name := s.Layers[0].Table.File
	t, err := decodeTable(files[name])
	if err != nil {
		return nil, damaged(name, err)
	}
	left := s.Bytes
	for _, p := range t.pieces {
		var parts [][]byte
		for _, e := range p.extents {
			var data []byte
			if e.layer < len(s.Layers) {
				data = files[s.Layers[e.layer].Data.File]
			}
			if left -= int64(e.bytes); left < 0 || e.offset+e.bytes > len(data) {
				return nil, damaged(name, "it does not fit its layers")
			}
			parts = append(parts, data[e.offset:e.offset+e.bytes])
		}
		piece := bytes.Join(parts, nil)
		if sha256.Sum256(piece) != p.sum {
			return nil, damaged(name, "the checksum of one of its pieces is wrong")
		}
		pieces = append(pieces, piece)
	}
	if left != 0 {
		return nil, damaged(name, "it lacks pieces")
	}
	return pieces, nil
}

// eachSpanPiece calls use with the pieces of some spans, in order. It reads a layer that two neighbours share only once.
func (r *Repository) eachSpanPiece(ctx context.Context, spans []Span, use func(piece []byte) error) error {
	var files, before []Piece
	var ends []int // for each span, the number of files that must have been read
	for _, s := range spans {
		needs := s.needs()
		for i, f := range needs {
			if i == 0 || !slices.Contains(before, f) {
				files = append(files, f)
			}
		}
		before, ends = needs, append(ends, len(files))
	}
	held, read := make(map[string][]byte), 0
	return r.eachPiece(ctx, files, func(f Piece, content []byte) error {
		held[f.File] = content
		if read++; read < ends[0] {
			return nil
		}
		pieces, err := spans[0].assemble(held)
		spans, ends = spans[1:], ends[1:]
		kept := make(map[string][]byte)
		if len(spans) > 0 {
			for _, f := range spans[0].needs() {
				kept[f.File] = held[f.File]
			}
		}
		held = kept
		for i := 0; err == nil && i < len(pieces); i++ {
			err = cmp.Or(ctx.Err(), use(pieces[i]))
		}
		return err
	})
}
