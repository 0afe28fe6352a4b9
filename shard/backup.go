package shard

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"github.com/zeebo/xxh3"

	"millrace/internal/base/mutant"
	"millrace/internal/base/wire"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/shard/internal/format"
)

// A backup of a shard is its state at one index, and the records after it. Both leave in pieces, which are
// pairs of byte strings, each with its length as a uvarint before it:
//
//	state:    key, value, key, value …
//	records:  index u64 and term u64, record, …
//
// The hash of a key decides whether a piece of the state ends after it. So unchanged data gives the same pieces in
// each backup, even if keys before it were added or deleted.
const (
	minPiece, meanPiece, maxPiece = 64 << 10, 256 << 10, 2 << 20
	placeLen                      = 16 // index and term of a record
	// recordsLease is how long the log keeps the records that a backup has yet to read, within the bounds of Limits.
	recordsLease = 30 * time.Second
)

// ErrGap says that the log does not have a record any more.
var ErrGap = errors.New("the log was truncated")

func appendPair(b, first, second []byte) []byte {
	return wire.AppendBytes(wire.AppendBytes(b, first), second)
}

func eachPair(piece []byte, visit func(first, second []byte) error) error {
	for r := (wire.Reader{Rest: piece}); !r.Done(); {
		first, second := r.Bytes(), r.Bytes()
		if r.Bad {
			return errors.New("a piece is cut short")
		}
		if err := visit(first, second); err != nil {
			return err
		}
	}
	return nil
}

// BackupView is the state of a replica after one record. It stays valid if the replica is replaced or
// removed, and must be closed before the database. It is for one goroutine at a time.
type BackupView struct {
	Index   uint64
	ClockMS int64 // the earliest moment of a backup that may hold this state
	it      *pebble.Iterator
}

// BackupView returns the state as it is now. It returns call.ErrMoved after a split.
func (s *Shard) BackupView() (*BackupView, error) {
	s.keepRecords(s.Applied())
	it, err := s.newIter()
	if err != nil {
		return nil, err
	}
	at, err := format.Position{}, call.ErrMoved
	if it.SeekGE(s.appliedKey) && bytes.Equal(it.Key(), s.appliedKey) && s.over.Load() == nil {
		at, err = format.DecodePosition(it.Value())
	}
	var cutMS int64
	if err == nil {
		cutMS, err = s.cfg.Machine.CutTime(pebblekv.Reader{R: s.cfg.State}) // it only rises, so a newer value than the view's is safe
	}
	if err != nil {
		return nil, errors.Join(err, it.Close())
	}
	return &BackupView{at.Index, max(at.ClockMS, cutMS), it}, nil
}

// Piece returns the piece that begins at a key, and the first key of the next one. That is empty at the end.
// The piece uses the memory of buf, as far as that reaches.
func (v *BackupView) Piece(from, buf []byte) (piece, next []byte, err error) {
	piece, full := buf[:0], false
	for ok := v.it.SeekGE(from); ok; ok = v.it.Next() {
		if full {
			return piece, bytes.Clone(v.it.Key()), nil
		}
		value, err := v.it.ValueAndErr()
		if err != nil {
			return nil, nil, err
		}
		before := len(piece)
		piece = appendPair(piece, v.it.Key(), value)
		full = len(piece) >= maxPiece || len(piece) >= minPiece && xxh3.Hash(v.it.Key())%meanPiece < uint64(len(piece)-before)
	}
	return piece, nil, v.it.Error()
}

// Range returns a piece with the keys in [lo, hi). It ends with the key that takes it to size bytes, or to the size of any piece.
// Then next is the following key, and otherwise empty. The piece uses the memory of buf, as far as that reaches.
func (v *BackupView) Range(lo, hi []byte, size int, buf []byte) (piece, next []byte, err error) {
	piece = buf[:0]
	for ok := v.it.SeekGE(lo); ok && bytes.Compare(v.it.Key(), hi) < 0; ok = v.it.Next() {
		if len(piece) > 0 && len(piece) >= min(size, maxPiece) {
			return piece, bytes.Clone(v.it.Key()), nil
		}
		value, err := v.it.ValueAndErr()
		if err != nil {
			return nil, nil, err
		}
		piece = appendPair(piece, v.it.Key(), value)
	}
	return piece, nil, v.it.Error()
}

// RangeBack is Range for the last keys in [lo, hi). first is the key at which the piece begins, or empty if it has all.
func (v *BackupView) RangeBack(lo, hi []byte, size int, buf []byte) (piece, first []byte, err error) {
	var pairs [][]byte
	left := min(size, maxPiece)
	for ok := v.it.SeekLT(hi); ok && first == nil && bytes.Compare(v.it.Key(), lo) >= 0; ok = v.it.Prev() {
		value, err := v.it.ValueAndErr()
		if err != nil {
			return nil, nil, err
		}
		pair := appendPair(nil, v.it.Key(), value)
		pairs = append(pairs, pair)
		if left -= len(pair); left <= 0 {
			first = bytes.Clone(v.it.Key())
		}
	}
	piece = buf[:0]
	for _, pair := range slices.Backward(pairs) {
		piece = append(piece, pair...)
	}
	return piece, first, v.it.Error()
}

// Keys is Range for the keys that wanted accepts, without their values. At any other key, it goes on with the next slot.
func (v *BackupView) Keys(lo, hi []byte, wanted func(key []byte) bool, buf []byte) (piece, next []byte, err error) {
	const maxSeeks = 256 // each may read the disk
	piece, seeks := buf[:0], 0
	for ok := v.it.SeekGE(lo); ok && bytes.Compare(v.it.Key(), hi) < 0; {
		key := v.it.Key()
		switch {
		case len(piece) >= meanPiece || seeks == maxSeeks:
			return piece, bytes.Clone(key), nil
		case wanted(key):
			piece = appendPair(piece, key, nil)
			ok = v.it.Next()
		default:
			slot := binary.BigEndian.Uint16(key)
			_, nextSlot := kv.SlotBounds(slot, slot)
			seeks++
			ok = v.it.SeekGE(nextSlot)
		}
	}
	return piece, nil, v.it.Error()
}

// Close releases the files and the memory of v.
func (v *BackupView) Close() error { return v.it.Close() }

func (s *Shard) keepRecords(after uint64) {
	if inst := s.current.Load(); inst != nil {
		time.AfterFunc(recordsLease, inst.log.needs.pin(after))
		inst.log.backedUp(after)
	}
}

// Records returns a piece with the applied records after an index, and the index at which it ends. It ends before the first
// record that is stamped later than untilMS; complete reports whether it has met that one. Only the leader answers,
// because a follower that installs a snapshot may have records in its log that were never committed.
func (s *Shard) Records(after uint64, untilMS int64) (piece []byte, last uint64, complete bool, err error) {
	term := s.leads()
	s.keepRecords(after)
	var logs []raft.Log
	size := 0 // of the piece, which is allocated once
	for last = after; term != 0 && last < s.Applied() && size < maxPiece; last++ {
		var l raft.Log
		if err := s.cfg.Log.GetLog(last+1, &l); err != nil {
			return nil, 0, false, fmt.Errorf("shard %d: %w at record %d: %w", s.cfg.ID, ErrGap, last+1, err)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		if complete = format.StampedAfter(&l, untilMS); complete {
			break
		}
		logs = append(logs, l)
		size += format.UvarintLen(placeLen) + placeLen + format.UvarintLen(len(l.Data)) + len(l.Data)
	}
	switch {
	case s.over.Load() != nil:
		return nil, 0, false, call.ErrMoved
	case term == 0 || s.leads() != term:
		return nil, 0, false, s.hint()
	}
	piece = slices.Grow(piece, size)
	for _, l := range logs {
		place := binary.BigEndian.AppendUint64(make([]byte, 0, placeLen), l.Index)
		piece = appendPair(piece, binary.BigEndian.AppendUint64(place, l.Term), l.Data)
	}
	return piece, last, complete, nil
}

// EachCommand calls visit with each command in a piece of records, whether or not it has had an effect.
func EachCommand(piece []byte, visit func(argv [][]byte)) error {
	var decoder format.Decoder
	return eachPair(piece, func(_, data []byte) error {
		record, err := decoder.Decode(data)
		for _, c := range record.Calls {
			for _, argv := range c.Commands {
				visit(argv)
			}
		}
		return err
	})
}

// Rebuilder writes the state of a shard from the pieces of a backup: first all of the state, then records in order.
type Rebuilder struct {
	replica *stillReplica
	over    bool // a record was too late
}

// NewRebuilder returns a Rebuilder. Of config it uses the ID, the slots, Machine and State.
func NewRebuilder(config Config) *Rebuilder {
	config.FS = vfs.NewMem() // no snapshot is staged
	return &Rebuilder{replica: newStillReplica(new(config.offline()))}
}

// State writes a piece of the state.
func (r *Rebuilder) State(piece []byte) error {
	b := r.replica.cfg.State.NewBatch()
	defer b.Close()
	err := eachPair(piece, func(key, value []byte) (err error) {
		switch {
		case bytes.Compare(key, r.replica.lo) < 0 || bytes.Compare(key, r.replica.hi) >= 0:
			return fmt.Errorf("the key %.20x is not of shard %d", key, r.replica.cfg.ID)
		case bytes.Equal(key, r.replica.appliedKey):
			r.replica.applier.now, err = format.DecodePosition(value)
		}
		return cmp.Or(err, b.Set(key, value, nil))
	})
	if err != nil {
		return err
	}
	return b.Commit(pebble.NoSync)
}

// Records applies a piece of records. The first one that is stamped later than untilMS ends all.
func (r *Rebuilder) Records(piece []byte, untilMS int64) error {
	logs, err := r.logsOf(piece, untilMS)
	for n := 0; err == nil && len(logs) > 0; logs = logs[n:] {
		n, err = r.replica.applier.applySome(logs)
	}
	return err
}

// RecordsOn is Records for a state that only b shows, in place of the database. The caller commits b before the next call.
func (r *Rebuilder) RecordsOn(b kv.Batch, piece []byte, untilMS int64) error {
	logs, err := r.logsOf(piece, untilMS)
	if err != nil || len(logs) == 0 {
		return err
	}
	stored, _, err := b.Get(r.replica.appliedKey)
	if err != nil {
		return err
	}
	at, err := format.DecodePosition(stored)
	if err != nil {
		return err
	}
	a := r.replica.applier
	for _, l := range logs {
		if l.Index <= at.Index {
			continue
		}
		at.Index, at.Term = l.Index, l.Term
		if _, err := a.applyRecord(b, &at, l); err != nil {
			return fmt.Errorf("record at index %d: %w", l.Index, err)
		}
	}
	if err := a.cfg.Machine.Flush(b); err != nil {
		return err
	}
	if err := b.Set(r.replica.appliedKey, at.Encode()); err != nil {
		return err
	}
	err = a.committed(at)
	a.cfg.Machine.Touched()
	return err
}

// logsOf returns the records of a piece that come before the first one that is stamped later than untilMS.
func (r *Rebuilder) logsOf(piece []byte, untilMS int64) (logs []*raft.Log, err error) {
	err = eachPair(piece, func(place, data []byte) error {
		if len(place) != placeLen {
			return ErrRecord
		}
		l := &raft.Log{Index: binary.BigEndian.Uint64(place), Term: binary.BigEndian.Uint64(place[8:]), Type: raft.LogCommand, Data: data}
		r.over = r.over || format.StampedAfter(l, untilMS)
		if !r.over || mutant.RestoreOvershoots {
			logs = append(logs, l)
		}
		return nil
	})
	return logs, err
}

// Adopt makes this node the only voter of a shard whose state is in cfg.State, and whose log is empty. The state
// stands for record 1, as that of an heir does (end.go), so that other replicas get a snapshot.
func Adopt(cfg Config) error {
	at, err := readApplied(cfg.State, cfg.FirstSlot)
	if err != nil {
		return err
	}
	at.Index, at.Term, at.Shard = 1, 1, cfg.ID
	if err := cfg.State.Set(kv.SystemKey(cfg.FirstSlot, kv.SystemApplied), at.Encode(), pebble.NoSync); err != nil {
		return err
	}
	if err := cfg.flush(); err != nil { // before the marker claims record 1
		return err
	}
	cfg.Founders = []string{cfg.NodeID}
	return cfg.beginAtOne(cfg.Log)
}
