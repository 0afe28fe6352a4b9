package shard

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"millrace/shard/internal/format"
)

// A record that no replica can apply is skipped by emptying it: each replica's log gets, at
// the same index and under the same term, a record without calls. Raft compares only
// indexes and terms, so it takes the log for unchanged, and a replica that lacks the record
// receives the empty one from its leader. Nothing but the applied index changes when the
// empty record is applied.
//
// All replicas must empty the same record. A replica that had applied the record would have
// effects that the others lack, and its clients may have their replies. The state on disk does not
// tell which records were applied, because a crash takes it back to its last flush:
//
//	log   … 400 │ 401 … 899 │ 900 │ 901 …
//	    flushed │ applied   │fails│ never reached
//
// So Try applies the log to a copy of the state, and only the first record that fails there may be skipped.

// ErrSkip is returned for a record that must not be skipped. Nothing has changed.
var ErrSkip = errors.New("the record cannot be skipped")

// ErrNoRecord is returned by a replica that does not have the record. It needs none: it
// receives the emptied record from the other replicas.
var ErrNoRecord = errors.New("this replica does not have the record")

// emptied returns the data of an emptied record. Its origin and seq are 0, which no
// proposer uses, so that the record can be recognized.
func emptied(term uint64) []byte { return format.AppendHeader(nil, format.Record{Term: term}, 0) }

// Unapplied describes a record that a replica has in its log and not in its state on disk. It may
// have been applied before a crash; see Try.
type Unapplied struct {
	Index, Term uint64
	Bytes       int
	// Code identifies the record: its shard, index, term and bytes. All replicas that have
	// the record compute the same code.
	Code    string
	Text    string // the record as PrintRecord shows it
	Skipped bool   // the record was emptied before

	log raft.Log
}

// ListUnapplied returns the last records, at most so many, that a replica has in its log and not
// in its state on disk. Records without calls are left out. The replica must not run. Of cfg it uses
// the fields that Destroy uses.
func ListUnapplied(cfg Config, most int) (list []Unapplied, err error) {
	done, last, err := unappliedRange(&cfg)
	for i := last; err == nil && i > done && len(list) < most; i-- {
		var u Unapplied
		if err = u.read(&cfg, i); err == nil && u.hasCalls() {
			list = append(list, u)
		}
	}
	slices.Reverse(list)
	return list, err
}

// FindUnapplied returns the record at index of a replica that does not run. The error is
// ErrSkip if the record must not be skipped, because the state has it or it holds no calls, and
// ErrNoRecord if this replica has no record there. Only Try tells whether the record may be skipped.
func FindUnapplied(cfg Config, index uint64) (u Unapplied, err error) {
	done, last, err := unappliedRange(&cfg)
	switch {
	case err != nil:
		return u, err
	case index <= done:
		return u, fmt.Errorf("shard %d: %w: this replica has applied all records up to %d", cfg.ID, ErrSkip, done)
	case index > last:
		return u, fmt.Errorf("shard %d: %w: its log ends at %d", cfg.ID, ErrNoRecord, last)
	}
	if err := u.read(&cfg, index); err != nil {
		return u, err
	}
	if !u.hasCalls() {
		return u, fmt.Errorf("shard %d: %w: record %d holds no commands", cfg.ID, ErrSkip, index)
	}
	return u, nil
}

// unappliedRange returns the last record that the state of a replica has, and the last one
// in its log.
func unappliedRange(cfg *Config) (done, last uint64, err error) {
	if done, err = AppliedOf(cfg.State, cfg.FirstSlot); err != nil {
		return 0, 0, err
	}
	m, ok, err := cfg.Log.Marker()
	if err != nil {
		return 0, 0, err
	}
	if ok {
		done = max(done, m.Index) // the state has it, or gets it from a received snapshot
	}
	last, err = cfg.Log.LastIndex()
	return done, last, err
}

// read reads the record at index.
func (u *Unapplied) read(cfg *Config, index uint64) error {
	if err := cfg.Log.GetLog(index, &u.log); err != nil {
		return fmt.Errorf("shard %d: read record %d: %w", cfg.ID, index, err)
	}
	h := sha256.New()
	for _, v := range []uint64{uint64(cfg.ID), u.log.Index, u.log.Term} {
		h.Write(binary.BigEndian.AppendUint64(nil, v))
	}
	h.Write(u.log.Data)
	u.Index, u.Term, u.Bytes = u.log.Index, u.log.Term, len(u.log.Data)
	u.Code = hex.EncodeToString(h.Sum(nil)[:8])
	u.Text, u.Skipped = PrintRecord(u.log.Data), bytes.Equal(u.log.Data, emptied(u.log.Term))
	return nil
}

// hasCalls reports whether the record has or had calls, or cannot be decoded.
func (u *Unapplied) hasCalls() bool {
	if u.log.Type != raft.LogCommand {
		return false
	}
	r, err := format.DecodeRecord(u.log.Data)
	return err != nil || len(r.Calls) > 0 || u.Skipped
}

// Failure names a record that cannot be applied. Its Index is 0 if there is no such record.
type Failure struct {
	Index uint64
	Why   string
}

// Try applies a replica's log up to the record at until, committed or not, and returns the first
// record that fails. It changes nothing but config.State, which must be a copy. It calls begin
// before each record, because a record may end the process or run for ever. A failure of the disk
// is an error, since it says nothing about the record.
func Try(config Config, until uint64, begin func(index uint64)) (Failure, error) {
	cfg := config.offline()
	s := newStillReplica(&cfg)
	if err := s.applier.load(); err != nil {
		return Failure{}, err
	}
	m, _, err := cfg.Log.Marker()
	switch at := s.applier.now.Index; {
	case err != nil:
		return Failure{}, err
	case at < m.Applied && m.Staged != "":
		return Failure{}, fmt.Errorf("shard %d: a received snapshot is not installed yet: start this node alone, and stop it again", cfg.ID)
	case at < m.Applied:
		return Failure{}, fmt.Errorf("shard %d: %w: applied %d, %v", cfg.ID, ErrStateBehind, at, m)
	}
	last, err := cfg.Log.LastIndex()
	if err != nil {
		return Failure{}, err
	}
	for i := max(s.applier.now.Index, m.Index) + 1; i <= min(last, until); i++ {
		l := new(raft.Log)
		if err := cfg.Log.GetLog(i, l); err != nil {
			return Failure{}, fmt.Errorf("shard %d: read record %d: %w", cfg.ID, i, err)
		}
		if l.Type != raft.LogCommand {
			continue
		}
		begin(i)
		s.applier.ApplyBatch([]*raft.Log{l})
		if halt := s.haltErr.Load(); halt != nil {
			if _, ofFile := errors.AsType[*fs.PathError](*halt); ofFile || pebble.IsCorruptionError(*halt) {
				return Failure{}, fmt.Errorf("shard %d: %w", cfg.ID, *halt)
			}
			return Failure{Index: i, Why: (*halt).Error()}, nil
		}
	}
	return Failure{}, nil
}

// Skip empties the record u in the log. Try must have named it, and the replica must not run.
func Skip(cfg Config, u Unapplied) error {
	l := u.log
	l.Data = emptied(l.Term)
	if err := cfg.Log.StoreLog(&l); err != nil {
		return fmt.Errorf("shard %d: skip record %d: %w", cfg.ID, l.Index, err)
	}
	return nil
}
