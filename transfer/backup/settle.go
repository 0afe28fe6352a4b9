package backup

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/placement"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/state"
)

const (
	// settlePause is the age from which a sweep drives an intent.
	settlePause = time.Second
	// settleRounds bounds the sweeps over all shards. An intent needs another one only if it waits for that of a later shard.
	settleRounds = 100
	// maxLoads bounds how often one write is repeated with further cold blocks. Beyond it, the moment cannot be settled.
	maxLoads = 4096
)

// scratchCluster is a fanout.Cluster of the rebuilt states of all shards, without Raft. Its shards are numbered from 0, and share one clock.
type scratchCluster struct {
	write  writer
	view   coldView // shows the writes
	shards []placement.Shard
	states []*state.State
	nowMS  int64
	err    error // the first failure of a state; no call runs after it
}

func newScratchCluster(view coldView, write writer, m *placement.Map, nowMS int64) *scratchCluster {
	c := &scratchCluster{view: view, write: write, shards: m.Shards, nowMS: nowMS}
	for _, s := range m.Shards {
		c.states = append(c.states, state.New(s.First, s.Last))
	}
	return c
}

// settle finishes the open intents of the states, as the leaders of a restored cluster would.
func (c *scratchCluster) settle(ctx context.Context) error {
	var stuck error // a later sweep may get further
	for range settleRounds {
		c.Sleep(settlePause)
		settled := true
		for i, s := range c.states {
			open, err := s.CountIntents(c.view)
			if err = cmp.Or(err, c.err, ctx.Err()); err != nil {
				return err
			}
			if open > 0 {
				settled, stuck = false, cmp.Or(courier.Sweep(c, uint32(i)), stuck)
			}
		}
		if settled {
			return nil
		}
	}
	return errors.Join(errors.New("a transaction or a change of a partitioned stream is under way at this moment, and cannot be finished; choose another moment"), stuck)
}

// ShardOf implements fanout.Cluster.
func (c *scratchCluster) ShardOf(slot uint16) (uint32, bool) {
	i := slices.IndexFunc(c.shards, func(s placement.Shard) bool { return s.First <= slot && slot <= s.Last })
	return uint32(i), i >= 0
}

// Sleep implements fanout.Cluster. It only moves the clock.
func (c *scratchCluster) Sleep(d time.Duration) bool {
	c.nowMS += max(d.Milliseconds(), 1)
	return c.err == nil
}

// Do implements fanout.Cluster.
func (c *scratchCluster) Do(calls []fanout.Call) []call.Result {
	results := make([]call.Result, len(calls))
	for i, one := range calls {
		if c.err == nil {
			results[i].Reply, c.err = c.run(one)
		}
		results[i].Err = c.err
	}
	return results
}

func (c *scratchCluster) run(one fanout.Call) ([]byte, error) {
	s := c.states[one.Shard]
	if one.Kind == call.Read {
		replies, refusal, err := s.Read(c.view, c.nowMS, one.Cmds)
		if err != nil {
			return nil, err
		}
		return encodeReply(one, replies, refusal), nil
	}
	for range maxLoads {
		reply, miss, err := c.apply(s, one)
		if err != nil || miss == nil {
			return reply, err
		}
		for _, ref := range miss.Need {
			stored, err := c.view.stored(ref)
			if err == nil {
				_, _, err = c.apply(s, fanout.Call{Proto: one.Proto, Cmds: [][][]byte{cold.LoadCommand(ref, stored)}})
			}
			if err != nil {
				return nil, err
			}
		}
	}
	return nil, errors.New("a transaction that is under way at this moment needs too many cold entries; choose another moment")
}

// apply runs a write. If it returns a miss, the write was undone.
func (c *scratchCluster) apply(s *state.State, one fanout.Call) (reply []byte, miss *cold.Miss, err error) {
	err = c.write(func(b kv.Batch) error {
		replies, refusal, err := s.Apply(b, c.nowMS, one.Cmds)
		if err != nil {
			return err
		}
		reply, miss = encodeReply(one, replies, refusal), s.Missed()
		return s.Flush(b)
	})
	if err != nil {
		return nil, nil, err
	}
	s.Committed()
	s.Touched()
	return reply, miss, nil
}

func encodeReply(one fanout.Call, replies []resp.Value, refusal *resp.Value) []byte {
	switch {
	case refusal != nil:
		return resp.Encode(*refusal, int(one.Proto))
	case one.Multi:
		return resp.Encode(resp.Array(replies...), int(one.Proto))
	}
	return resp.Encode(replies[0], int(one.Proto))
}
