package shard

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/raftlog"
	"millrace/resp"
	"millrace/shard/internal/format"
)

// A shard is split by the last record of its log. The record names a slot and two heirs. Say shard 2 has
// the slots 0 to 8191, and its log ends at index 900:
//
//	shard 2   … 898 899 900: end, slot 4096, heirs 7 and 8
//	shard 7   1 2 3 …   the slots 0 to 4095
//	shard 8   1 2 3 …   the slots 4096 to 8191
//
// Each replica of shard 2 that applies record 900 writes, in the same batch, the position of both heirs:
// index 1. The keys of the slots stay as they are, and belong to the heirs from then on. Shard 2 skips
// everything that may follow in its log, on all replicas alike, and refuses its calls with call.ErrMoved.
// So each slot has one owner at any point of any log.
//
// Record 1 of an heir does not exist. It stands for the state that shard 2 has left, and a replica that
// has not applied record 900 gets a snapshot instead. A new replica of the heir begins with a marker for
// index 1, whose voters are those of shard 2 at its end. See supervisor.beget.
//
// The steps of a replica, and what follows from a crash after each of them:
//
//  1. The batch is committed. If it was not on disk yet, the next start applies record 900 again.
//  2. The state is flushed. The next start finds the key with the end and the ID of an heir in the state.
//  3. The end is written to the Raft log's database. Only from then on the heirs may be opened.
//
// The replica runs on after its end, with a log but no state, because others may need the log.
//
// A replica may need records that no log has any more: it was away, or waits for a snapshot. It is then sent a
// snapshot with the end and no other key. That removes its old state, and the heirs begin there without any, as
// on a new node.

// endKey holds the End in the database of the Raft log.
var endKey = []byte("End")

// Ended returns the end of the shard's log, or nil while it goes on. The end is on disk.
func (s *Shard) Ended() *End {
	if e := s.over.Load(); e != nil && e.Index <= s.gate.index.Load() {
		return e
	}
	return nil
}

// Split ends the shard's log and leaves its slots to the shards heir and heir + 1. See the top of this file. Every
// replica must be nearly caught up.
func (s *Shard) Split(ctx context.Context, at uint16, heir uint32, configurationIndex uint64) error {
	return s.admin.split(ctx, s.leads(), at, heir, configurationIndex)
}

// maxEndBehind is the greatest number of records that a replica may be behind when the log ends.
const maxEndBehind = 64

// split proposes the last record and waits until it is applied here.
func (a *admin) split(ctx context.Context, term uint64, at uint16, heir uint32, index uint64) error {
	if _, err := a.begin(ctx, term, index); err != nil {
		return err
	}
	defer a.finish()
	for _, s := range a.configs.last().Servers {
		if string(s.ID) != a.cfg.NodeID {
			if _, err := a.caughtUp(ctx, string(s.ID), maxEndBehind); err != nil {
				return err
			}
		}
	}
	done := make(chan call.Result, 1)
	if err := a.writes.accept(&call.Call{
		Shard: a.cfg.ID, Term: term, Kind: call.Admin, Proto: 2, TimeoutMS: uint32(a.cfg.Timing.Transfer.Milliseconds()),
		Cmds: endCommand(at, heir),
		Done: func(r call.Result) { done <- r },
	}, nil); err != nil {
		return err
	}
	select {
	case r := <-done:
		if v, _, err := resp.ParseValue(r.Reply); r.Err == nil && err == nil && v.IsErr() {
			return errors.New(string(v.Str))
		}
		return r.Err
	case <-ctx.Done():
		return errors.Join(call.ErrInDoubt, ctx.Err())
	}
}

// endCommand returns the words of the last record.
func endCommand(at uint16, heir uint32) [][][]byte {
	return [][][]byte{{[]byte("end"), strconv.AppendUint(nil, uint64(at), 10), strconv.AppendUint(nil, uint64(heir), 10)}}
}

// endLog applies the last record, which at describes. All replicas refuse it alike, with an error reply,
// if the shard cannot be split there.
func (a *applier) endLog(b kv.Batch, at format.Position, argv [][]byte) (resp.Value, error) {
	if len(argv) != 3 {
		return resp.Value{}, fmt.Errorf("%w: %d words", ErrRecord, len(argv))
	}
	slot, err := strconv.ParseUint(string(argv[1]), 10, 16)
	heir, err2 := strconv.ParseUint(string(argv[2]), 10, 32)
	if err := errors.Join(err, err2); err != nil {
		return resp.Value{}, fmt.Errorf("%w: %w", ErrRecord, err)
	}
	e := &End{Index: at.Index, Term: at.Term, At: uint16(slot), Heir: uint32(heir)}
	m := a.cfg.Machine
	if !m.MaySplit(e.At) || e.Heir <= a.cfg.ID {
		return resp.Err(fmt.Sprintf("ERR the shard cannot be split at slot %d into %d and %d", slot, heir, heir+1)), nil
	}
	if err := m.Flush(b); err != nil {
		return resp.Value{}, err
	}
	if err := m.Split(b, e.At); err != nil {
		return resp.Value{}, err
	}
	for _, h := range []struct {
		id   uint32
		slot uint16
	}{{e.Heir, a.cfg.FirstSlot}, {e.Heir + 1, e.At}} {
		born := format.Position{Index: 1, Term: 1, ClockMS: at.ClockMS, Shard: h.id}
		if err := b.Set(kv.SystemKey(h.slot, kv.SystemApplied), born.Encode()); err != nil {
			return resp.Value{}, err
		}
	}
	if err := b.Set(kv.SystemKey(a.cfg.FirstSlot, kv.SystemEnd), format.EncodeEnd(a.cfg.ID, e)); err != nil {
		return resp.Value{}, err
	}
	// Reads look at it after they have taken their view. So none sees writes of the heirs.
	a.over.Store(e)
	return resp.OK, nil
}

// seal makes the end of the log durable, once its batch is committed. After that the heirs may be opened.
func (a *applier) seal(e *End) error {
	if a.still {
		return nil
	}
	if !mutant.EndUnsynced {
		if err := a.cfg.flush(); err != nil {
			return fmt.Errorf("shard %d: flush the state: %w", a.cfg.ID, err)
		}
	}
	if err := a.cfg.Log.Set(endKey, format.EncodeEnd(a.cfg.ID, e)); err != nil {
		return fmt.Errorf("shard %d: write the end of the log: %w", a.cfg.ID, err)
	}
	a.cfg.Logger.Info("the shard was split", "shard", a.cfg.ID, "index", e.Index, "slot", e.At, "heirs", []uint32{e.Heir, e.Heir + 1})
	return nil
}

// skipEnded takes records behind the end of the log. None is applied, so their calls were not done.
func (a *applier) skipEnded(logs []*raft.Log) error {
	for _, l := range logs {
		a.noteConfig(l)
		if l.Index <= a.now.Index {
			continue
		}
		a.now.Index, a.now.Term = l.Index, l.Term
		if l.Type != raft.LogCommand {
			continue
		}
		origin, seq, ok := format.RecordOrigin(l.Data)
		if !ok {
			return fmt.Errorf("%w: record at index %d: %w", errHalted, l.Index, ErrRecord)
		}
		if p := a.inflight.take(origin, seq); p != nil {
			for i := range p.calls {
				p.calls[i].refuse(call.ErrMoved)
			}
			if p.opening && p.term == l.Term {
				a.observer.opened(l.Term)
			}
		}
	}
	a.gate.advance(a.now.Index)
	a.observer.applied(a.now, nil, false)
	return nil
}

// loadEnd returns the end of the log of a replica that is about to start, or nil. at is the position in
// the state. If a crash came before the end was sealed, loadEnd does so.
func (a *applier) loadEnd(at format.Position) (*End, error) {
	b, err := a.cfg.Log.Get(endKey)
	if err == nil && len(b) > 0 {
		return format.DecodeEnd(a.cfg.ID, b)
	}
	if err != nil && !errors.Is(err, raftlog.ErrNotFound) {
		return nil, err
	}
	if at.Shard == a.cfg.ID || mutant.TwoOwners {
		return nil, nil
	}
	b, ok, err := pebblekv.Reader{R: a.cfg.State}.Get(kv.SystemKey(a.cfg.FirstSlot, kv.SystemEnd))
	if err != nil || !ok && at.Shard == 0 {
		return nil, err
	}
	e, err := format.DecodeEnd(a.cfg.ID, b)
	if at.Shard == 0 && errors.Is(err, ErrForeignState) {
		return nil, nil // the snapshot of another shard has left it, and no state
	}
	if err != nil {
		return nil, err
	}
	return e, a.seal(e)
}

// beget begins the log of an heir, if this replica has the state that its parent has left. It reports
// whether it did. Of a shard that has begun, or whose state this node does not have, it changes nothing.
func (s *supervisor) beget(log LogStore) (bool, error) {
	if !s.cfg.Born || len(s.cfg.Founders) == 0 {
		return false, nil
	}
	last, err := log.LastIndex()
	if err != nil || last > 0 {
		return false, err
	}
	if _, ok, err := log.Marker(); ok || err != nil {
		return false, err
	}
	at, err := readApplied(s.cfg.State, s.cfg.FirstSlot)
	if err != nil || at.Shard != s.cfg.ID || at.Index != 1 {
		return false, err
	}
	err = s.cfg.beginAtOne(log)
	return err == nil, err
}

// beginAtOne writes the marker of a log whose record 1 is the state that is there.
func (c *Config) beginAtOne(log LogStore) error {
	if err := log.SetUint64(termKey, 1); err != nil {
		return err
	}
	return log.PutMarker(raftlog.Marker{
		Index: 1, Term: 1, Applied: 1, ConfigurationIndex: 1, Configuration: c.founders(), Version: int(raft.SnapshotVersionMax),
	})
}

// founders returns the configuration in which each founder has a vote.
func (c *Config) founders() (conf raft.Configuration) {
	for _, id := range c.Founders {
		conf.Servers = append(conf.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return conf
}

// OwnerOf returns the shard whose state begins at firstSlot, or 0 if there is none.
func OwnerOf(state pebble.Reader, firstSlot uint16) (uint32, error) {
	at, err := readApplied(state, firstSlot)
	return at.Shard, err
}

// Discard removes what is left of a replica whose log has ended. It reports false, and removes nothing,
// if the log has not ended. The replica must not run.
func Discard(log LogStore) (bool, error) {
	ended, err := HasEnded(log)
	if err != nil || !ended {
		return false, err
	}
	return true, log.Remove()
}

// HasEnded reports whether the log of a replica that does not run has ended, because its shard was split.
func HasEnded(log LogStore) (bool, error) {
	_, err := log.Get(endKey)
	if errors.Is(err, raftlog.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}
