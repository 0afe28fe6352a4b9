package fault

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"millrace/admin"
	"millrace/node/placement"
)

// Counters of the report for the kills that have hit a copy. Such a copy had sent some of its bytes just before the kill,
// had at least a second to go, and was not installed.
const (
	SendersKilled   = "copies: senders killed in the middle"
	ReceiversKilled = "copies: receivers killed in the middle"
	copiesMissed    = "copies: not hit by their kill"
)

// The names of the faults that kill a node in the middle of a copy.
const (
	KillSender   = "kill sender"
	KillReceiver = "kill receiver"
)

// MoveNodes is the number of nodes that these faults need: a replica moves to a node that has none.
const MoveNodes = usualReplicas + 1

const (
	slowCopyRate     = 1 << 20 // bytes a second; the lowest snapshot-rate
	ballastEntries   = 192     // with them, a copy at that rate takes six seconds or more
	ballastBytes     = 32 << 10
	copyBeginsWithin = 20 * time.Second
)

// setSnapshotRate sets the snapshot-rate through a node other than except. The rate is in bytes a second.
func (w *World) setSnapshotRate(except int, rate int64) error {
	return w.operate(except, "MILLRACE", "CLUSTER", "SET", "snapshot-rate", fmt.Sprint(rate>>20, "MiB"))
}

// move is the move of a replica from a follower to a node that has none. Both are indexes of nodes.
type move struct {
	shard    ledShard
	from, to int
}

// midCopy returns a fault that kills the sender or the receiver of a copy:
//
//  1. It makes a shard so large, and snapshot-rate so low, that a copy takes seconds.
//  2. It moves a replica. A new replica needs a snapshot, whereas one that was only away may catch up from the log.
//  3. When the status shows that a random part is sent, it kills the node.
//  4. After healing, the move must end (L3).
func midCopy(killsSender bool) inject {
	return func(w *World, rng *rand.Rand) (*injury, error) {
		m, ok := w.chooseMove(rng)
		if !ok {
			return noNode("kill in a copy"), nil
		}
		if err := w.addBallast(rng, m.shard); err != nil {
			return nil, err
		}
		if err := w.setSnapshotRate(-1, slowCopyRate); err != nil {
			return nil, err
		}
		installed := w.watchInstalls(m.to, m.shard.id)
		if err := w.beginMove(m); err != nil {
			w.Count(copiesMissed, 1)
			return &injury{what: fmt.Sprintf("move of shard %d refused: %v", m.shard.id, err), heal: func() error { return w.endMove(m) }}, nil
		}
		sender, sentBytes, underWay := w.awaitCopy(m, 1+rng.Int64N(ballastEntries*ballastBytes/2))
		role, victim, counter := "receiver", m.to, ReceiversKilled
		if killsSender {
			role, victim, counter = "sender", sender, SendersKilled
		}
		nodes := w.kill([]int{victim})
		tooLate, err := installed()
		if err != nil {
			return nil, err
		}
		what := fmt.Sprintf("kill -9 %s, the %s of a copy of shard %d", names(nodes), role, m.shard.id)
		if underWay && !tooLate && len(nodes) == 1 {
			what += fmt.Sprintf(", after %d KiB", sentBytes>>10)
		} else {
			what, counter = what+", which was not under way", copiesMissed
		}
		w.Count(counter, 1)
		return &injury{what: what, nodes: nodes, killed: true, hold: between(rng, 50*time.Millisecond, 3*time.Second), heal: func() error {
			if err := w.revive(nodes); err != nil {
				return err
			}
			return w.endMove(m)
		}}, nil
	}
}

// chooseMove returns a move in a random shard, or false if the shard has no leader or is on all nodes.
func (w *World) chooseMove(rng *rand.Rand) (m move, ok bool) {
	if m.shard, ok = w.shard(rng, 0, -1); !ok {
		return m, false
	}
	free := slices.DeleteFunc(w.some(rng, w.nodes()), func(i int) bool { return i == m.shard.leader || slices.Contains(m.shard.followers, i) })
	if len(free) == 0 {
		return m, false
	}
	m.from, m.to = m.shard.followers[rng.IntN(len(m.shard.followers))], free[0]
	return m, true
}

// addBallast adds entries that do not compress to the stream of push.
func (w *World) addBallast(rng *rand.Rand, s ledShard) error {
	value := make([]byte, ballastBytes)
	for range ballastEntries {
		for i := range value {
			value[i] = byte(rng.Uint32())
		}
		if err := w.Operate("XADD", s.key(), "*", "v", string(value)); err != nil {
			return fmt.Errorf("add ballast to shard %d: %w", s.id, errors.Unwrap(err)) // the outer error quotes the value
		}
	}
	return nil
}

func (w *World) beginMove(m move) error {
	from, to := w.Cluster.Nodes[m.from].ID(), w.Cluster.Nodes[m.to].ID()
	_, err := w.commandWithin(4*commandTimeout, m.shard.leader, "MILLRACE", "SHARD", "MOVE", strconv.Itoa(int(m.shard.id)), from, to)
	return err
}

// awaitCopy waits until the copy of a move has sent at least leastBytes, and needs another second or more.
// It returns false after copyBeginsWithin. The sender is then the last known leader.
func (w *World) awaitCopy(m move, leastBytes int64) (sender int, sentBytes int64, underWay bool) {
	sender = m.shard.leader
	for deadline := time.Now().Add(copyBeginsWithin); time.Now().Before(deadline); time.Sleep(memberPoll) {
		st, _, _ := w.survey(-1)
		s := shardOf(&st, m.shard.id)
		at := slices.IndexFunc(s.Replicas, func(r admin.ReplicaStatus) bool { return r.Node == w.Cluster.Nodes[m.to].ID() })
		if at < 0 || s.Replicas[at].Snapshot == nil {
			continue
		}
		for i, n := range w.Cluster.Nodes {
			if n.ID() == s.Leader {
				sender = i
			}
		}
		// The total of a copy may be an estimate, but the ballast is certain.
		p := s.Replicas[at].Snapshot
		leftBytes := max(p.TotalBytes, ballastEntries*ballastBytes) - p.SentBytes
		if p.SentBytes >= leastBytes && leftBytes >= slowCopyRate {
			return sender, p.SentBytes, true
		}
	}
	return sender, 0, false
}

// shardOf returns the status of a shard, which is empty if st lacks it.
func shardOf(st *admin.Status, id uint32) admin.ShardStatus {
	if at := slices.IndexFunc(st.Shards, func(s admin.ShardStatus) bool { return s.ID == id }); at >= 0 {
		return st.Shards[at]
	}
	return admin.ShardStatus{}
}

// endMove lets a move end at the usual rate, and then takes back its pin and its ballast.
func (w *World) endMove(m move) error {
	if err := w.setSnapshotRate(-1, placement.Settings{}.SnapshotRate()); err != nil {
		return err
	}
	if err := w.await(-1, movedWithin, fmt.Sprintf("the move of shard %d to node %d has ended", m.shard.id, m.to+1), func(st admin.Status, _ members) bool {
		s := shardOf(&st, m.shard.id)
		return s.Unsettled == "" && len(s.Replicas) == usualReplicas
	}); err != nil {
		return err
	}
	if err := w.Operate("MILLRACE", "SHARD", "UNPIN", strconv.Itoa(int(m.shard.id))); err != nil {
		return err
	}
	return w.unpush(m.shard)
}
