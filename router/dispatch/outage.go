package dispatch

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"millrace/internal/protocol/call"
)

// outages remembers the shards for which a job has just waited in vain. An election takes less than
// the retry timeout, so such a shard has probably lost its majority, and later jobs end soon. With
// a RetryTimeout of 5 s and an OutageTimeout of 100 ms:
//
//	 0 s   a write arrives, and no leader answers
//	 5 s   the write ends as not done; the outage begins
//	 6 s   a write arrives, and ends at 6.1 s
//	60 s   a leader answers a call; the outage ends
//
// An outage also ends when no job has expired for a retry timeout, because a leader may have come
// and gone meanwhile.
type outages struct {
	some atomic.Bool // until is not empty; it keeps calls to healthy clusters from the lock

	mu    sync.Mutex
	until map[uint32]int64 // by shard; guarded by mu
}

// noteOutage begins or prolongs the outage of a shard.
func (d *Dispatcher) noteOutage(shard uint32) {
	o := &d.outages
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.until == nil {
		o.until = make(map[uint32]int64)
	}
	o.until[shard] = d.cfg.Now() + int64(d.cfg.RetryTimeout)
	o.some.Store(true)
}

// noteAnswer ends the outage of a shard if an answer with the error err has come from a leader.
func (d *Dispatcher) noteAnswer(shard uint32, err error) {
	o := &d.outages
	if !o.some.Load() || err != nil && !Busy(err) && !errors.Is(err, call.ErrCold) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := d.cfg.Now()
	maps.DeleteFunc(o.until, func(id uint32, until int64) bool { return id == shard || until <= now })
	o.some.Store(len(o.until) > 0)
}

// HasOutage reports whether a shard has an outage, during which [Config.OutageTimeout] applies.
func (d *Dispatcher) HasOutage(shard uint32) bool {
	o := &d.outages
	if !o.some.Load() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.until[shard] > d.cfg.Now()
}

// outageCut returns by how many nanoseconds the retry timeouts for a shard are shortened.
func (d *Dispatcher) outageCut(shard uint32) int64 {
	if !d.HasOutage(shard) {
		return 0
	}
	return int64(max(d.cfg.RetryTimeout-d.cfg.OutageTimeout, 0))
}
