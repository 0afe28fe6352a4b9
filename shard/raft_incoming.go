package shard

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/raftlog"
	"millrace/shard/epoch"
	"millrace/shard/internal/votes"
	"millrace/shard/witness"
)

// errOutdated refuses all messages of leaders while the replica waits for DropState.
var errOutdated = fmt.Errorf("%w for a copy of the shard; the node drops its outdated replica first", ErrNoRoom)

// claimRoom sets room aside for a snapshot of the leader with these voters, or returns why the replica refuses it.
func (in *inbox) claimRoom(m *raft.InstallSnapshotRequest, voters []string) error {
	return in.cfg.CopyRoom.claim(in.cfg.ID, m.Size, in.stateBytes(), func() bool {
		if in.cfg.OnOutdated == nil || in.cfg.Level() < level.ReplicasDropState {
			return false
		}
		at := epoch.Position{Index: m.LastLogIndex, Term: m.LastLogTerm}
		if !votes.MayDropState(in.voter(in.doubt()), at, in.survey(in.ctx, voters)) {
			return false
		}
		in.outdated.Store(true)
		in.cfg.OnOutdated()
		return true
	})
}

// Outdated reports whether the replica needs a copy, and the room of its own state for that. It follows no leader
// any more. Its node should close it, call DropState, and open it again.
func (s *Shard) Outdated() bool { return s.outdated.Load() }

// Slots returns the first and the last slot of the shard.
func (s *Shard) Slots() (first, last uint16) { return s.cfg.FirstSlot, s.cfg.LastSlot }

// droppedKey is set in the stable store from DropState until a leader has confirmed the replica's new log.
var droppedKey = []byte("Dropped")

// DropState deletes the state and the log of a closed replica that was Outdated, and keeps its term and its vote. From then on the
// replica follows the rules for one that has forgotten; the node's other replicas do not. A crash in the middle leaves a replica that
// does not open; then DropState must be called again. Of cfg it uses the fields that Destroy uses.
func DropState(cfg Config) error {
	err := cfg.Log.Set(droppedKey, []byte{1})
	if err == nil {
		err = cfg.exciseState()
	}
	if err == nil {
		err = cfg.Log.ResetLogAndMarker()
	}
	if err != nil {
		return fmt.Errorf("shard %d: drop the state: %w", cfg.ID, err)
	}
	return nil
}

// loadDropped raises the replica's own doubt if it has dropped its state, and was not confirmed since.
func (g *guard) loadDropped() error {
	mark, err := g.cfg.Log.Get(droppedKey)
	if err != nil && !errors.Is(err, raftlog.ErrNotFound) {
		return err
	}
	if g.markedDropped = len(mark) > 0; g.markedDropped {
		g.dropped.Store(&witness.Doubt{Cause: witness.Forgot})
	}
	return nil
}

// unmarkDropped removes the mark of DropState once the doubt has ended. Only the supervisor calls it.
func (g *guard) unmarkDropped() error {
	if !g.markedDropped || g.doubt() != nil {
		return nil
	}
	g.markedDropped = false
	return g.cfg.Log.Set(droppedKey, nil)
}

// exciseState deletes all keys of the shard, and returns once that is on disk.
func (c *Config) exciseState() error {
	lo, hi := kv.SlotBounds(c.FirstSlot, c.LastSlot)
	if err := c.State.Excise(context.Background(), pebble.KeyRange{Start: lo, End: hi}); err != nil {
		return err
	}
	return c.flush() // the excise may wait behind a memtable
}

// incoming is a snapshot as Raft reads it from the transport. Raft's main loop calls its methods.
type incoming struct {
	cfg     *Config
	from    io.Reader
	request *raft.InstallSnapshotRequest
	bytes   int64 // read so far
	checked int64 // bytes at the last look at the disk
}

// receive puts an incoming between the transport and Raft.
func (in *inbox) receive(rpc *raft.RPC, m *raft.InstallSnapshotRequest) {
	request := *m
	rpc.Command, rpc.Reader = &request, &incoming{cfg: in.cfg, from: rpc.Reader, request: &request}
}

// Read implements io.Reader. At the end it replaces the estimate in the request by the true size, because Raft compares
// the two. The format of the snapshot shows whether it is complete.
func (i *incoming) Read(b []byte) (int, error) {
	if i.bytes >= i.checked+roomStep {
		if err := i.cfg.CopyRoom.advance(i.cfg.ID, i.bytes-i.checked, i.bytes); err != nil {
			return 0, err
		}
		i.checked = i.bytes
	}
	n, err := i.from.Read(b)
	i.bytes += int64(n)
	if errors.Is(err, io.EOF) {
		i.request.Size = i.bytes
	}
	return n, err
}

// WriteTo reads nothing, and ends the claim of room. Raft calls it before each answer, to drain the connection. So the
// leader would otherwise send all of a snapshot that has failed at its first byte.
func (i *incoming) WriteTo(io.Writer) (int64, error) {
	i.cfg.CopyRoom.release(i.cfg.ID)
	return 0, nil
}
