package router

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"millrace/internal/base/wire"
	"millrace/internal/protocol/call"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/consumers"
	"millrace/router/internal/encoded"
)

// A mixedWait is the part of a blockedRead that names partitioned streams. It reads without blocking, and waits with
// a Wait job for each shard of each stream. Whatever ends a job, be it an entry, a SCALE or a DEL, it reads again.
type mixedWait struct {
	*mixedRead
	waiting bool
	targets []shardOfKey         // for each job; without partitions for ordinary streams
	queued  consumers.QueuedRead // of an XREADGROUP
	futile  int                  // waits in a row that ended at once, although no entry was found after them
	pause   time.Duration        // before the next poll of a watched consumer; see xread_isolation.go
}

const (
	// heldPoll is the pause between two reads of a mirror's copy whose new entries are not readable yet. A Wait
	// job would end at once.
	heldPoll = 25 * time.Millisecond
	// shortWait is the time within which a wait counts as having ended at once.
	shortWait = 10 * time.Millisecond
	// eagerGroupRounds is eagerRounds for a group, which may be working through entries that it passes over.
	eagerGroupRounds = 64
)

// mix makes b a read of the streams of m.
func (b *blockedRead) mix(m *mixedRead) {
	b.mixed = &mixedWait{mixedRead: m, queued: consumers.QueuedRead{Wake: b.q.c.pipe.wake}}
}

// onPartitions takes a read of partitioned streams as far as it can go. The error is errWaits if the read waits.
func (b *blockedRead) onPartitions() ([]byte, error) {
	w := b.mixed
	for w.end = b.end; ; {
		if w.waiting {
			if reply, err := b.awaitPartitions(); reply != nil || err != nil {
				return reply, err
			}
		}
		last := b.r.now() >= b.end
		if last && w.waited && !b.Grouped {
			return b.endReply(endTime)
		}
		// At the end of its time a consumer looks once more, because null must not hide a shard without a leader.
		w.pass.mayWait, w.pass.lookFirst = !last, w.waited
		reply, err := b.readInQueue()
		if goesOn := encoded.IsNull(reply) && !last || b.outwaitsCold(err); !goesOn {
			b.r.groups.queues.Leave(&w.queued, !encoded.IsNull(reply))
			return reply, err
		}
		w.waited, w.waiting, w.pass.ready = true, true, shardOfKey{}
		eager := eagerRounds
		if b.needsCheck() { // it must not hold up the consumers behind it
			b.r.groups.queues.Leave(&w.queued, false)
			w.pause = min(max(2*w.pause, time.Millisecond), maxWatchPoll)
			continue
		}
		if b.Grouped {
			eager = eagerGroupRounds
			b.r.groups.queues.Join(&w.queued, w.queueKey())
		}
		if w.futile > eager {
			b.q.c.pipe.sleep(min(dispatch.Backoff(w.futile-eager), time.Duration(max(b.end-b.r.now(), 0))), nil)
		}
	}
}

// readInQueue reads once. If that takes long, the consumer gives up its place, so that the next one watches the shards.
func (b *blockedRead) readInQueue() ([]byte, error) {
	w := b.mixed
	if b.Grouped && w.waited {
		slow := time.AfterFunc(tryTimeout, func() {
			b.r.groups.queues.Leave(&w.queued, false)
			w.queued.Wake() // the read may have ended just now
		})
		defer slow.Stop()
	}
	return w.read()
}

// queueKey returns the same for all consumers that are ready at the same moments.
func (w *mixedWait) queueKey() string {
	key := wire.AppendBool(wire.AppendBool(wire.AppendBytes(nil, w.Group), w.NoAck), w.Claims)
	key = binary.AppendVarint(key, w.MinIdleMS)
	for i, name := range w.Keys {
		if key = wire.AppendBool(wire.AppendBytes(key, name), w.layouts[i] != nil); w.layouts[i] != nil {
			key = binary.AppendUvarint(binary.AppendUvarint(key, w.layouts[i].Number), w.layouts[i].Version)
		}
	}
	return string(key)
}

// awaitPartitions returns neither a reply nor an error if it is time to read again.
func (b *blockedRead) awaitPartitions() (reply []byte, err error) {
	w := b.mixed
	first, called := b.r.groups.queues.State(&w.queued)
	until := b.end
	if b.needsCheck() {
		until = min(b.end, b.r.now()+int64(w.pause))
	} else if first && b.jobs == nil && b.r.now() < b.end {
		if err := b.newWaits(); err != nil {
			return nil, err
		}
		if slices.Contains(w.held, true) {
			until = min(b.end, b.r.now()+int64(heldPoll))
		}
	}
	if reply, err = b.checkWaits(until); called && !b.needsCheck() && errors.Is(err, errWaits) {
		err = nil
	}
	if reply != nil || err != nil {
		return reply, err
	}
	if w.futile++; b.jobs == nil || b.r.now()-b.since > int64(shortWait) {
		w.futile = 0
	}
	b.dropJobs()
	w.waiting = false
	return nil, nil
}

// newWaits makes the Wait jobs.
func (b *blockedRead) newWaits() error {
	w := b.mixed
	var calls []fanout.Call
	w.targets = nil
	add := func(t shardOfKey, argv [][]byte) {
		calls, w.targets = append(calls, newCall(t.shard, call.Wait, argv)), append(w.targets, t)
	}
	for _, s := range w.spans() {
		l := w.layouts[s.first]
		if l == nil {
			x, err := w.ordinary(s, w.Read)
			if err != nil {
				return err
			}
			for p := range x.parts {
				add(shardOfKey{shard: x.parts[p].shard}, x.sub(p, true))
			}
			continue
		}
		shards, err := fanout.Groups(requestCluster{b.q, b.end}, l)
		if err != nil {
			return err
		}
		for _, g := range shards {
			if !w.held[s.first] {
				add(shardOfKey{s.first, g.Shard, g.Partitions}, partitionWords(b.name, w.Read, l, g.Partitions, w.IDs[s.first]))
			}
		}
	}
	b.jobs, b.since = b.q.newRound(calls...), 0
	return nil
}

// checkWaits starts the Wait jobs unless they run, and looks at them. Its results are those of awaitPartitions.
func (b *blockedRead) checkWaits(until int64) (reply []byte, err error) {
	p, w := b.q.c.pipe, b.mixed
	p.mu.Lock()
	defer p.mu.Unlock()
	b.startJobs(until)
	switch why := b.interrupted(); why {
	case 0:
	case endTime:
		return nil, nil
	default:
		return b.endReply(why)
	}
	err = errWaits
	for i, j := range b.jobs.all {
		switch {
		case !j.done:
			continue
		case j.res.Err != nil && !errors.Is(j.res.Err, call.ErrMoved):
			return nil, j.err()
		case bytes.HasPrefix(j.res.Reply, []byte("+")):
			w.pass.ready = w.targets[i]
		}
		err = nil
	}
	return nil, err
}
