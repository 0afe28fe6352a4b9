package router

import (
	"sync"
	"sync/atomic"
	"time"

	"millrace/call"
)

// outagePatience is how long a command waits for the leader of a shard that has an outage. It is enough to
// ask the replicas, and keeps clients that repeat commands at once from spinning.
const outagePatience = 100 * time.Millisecond

// outages remembers the shards for which a command has just waited in vain. An election takes less than
// Limits.Patience, so such a shard has probably lost its majority, and later commands are refused soon:
//
//	 0 s   XADD arrives, and no leader answers
//	 5 s   CLUSTERDOWN; the outage begins
//	 6 s   XADD arrives, and gets CLUSTERDOWN at 6.1 s
//	60 s   a leader answers a command; the outage ends
//
// An outage also ends when no command was refused for Limits.Patience, because a leader may have come and gone meanwhile.
type outages struct {
	some atomic.Bool // until is not empty; it keeps commands to healthy clusters from the lock

	mu    sync.Mutex
	until map[uint32]int64 // by shard, in r.now() time; guarded by mu
}

// noteOutage begins or prolongs the outage of a shard, if a call has ended with err for lack of a leader.
func (r *Router) noteOutage(shard uint32, kind call.Kind, err error) {
	if errorText(kind, err) != textNoLeader {
		return
	}
	o := &r.outages
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.until == nil {
		o.until = make(map[uint32]int64)
	}
	o.until[shard] = r.now() + int64(r.lim.Patience)
	o.some.Store(true)
}

// noteAnswer ends the outage of a shard if the answer to a call, with the error err, has come from a leader.
func (r *Router) noteAnswer(shard uint32, err error) {
	o := &r.outages
	if !o.some.Load() || err != nil && !busy(err) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := r.now()
	for id, until := range o.until {
		if id == shard || until <= now {
			delete(o.until, id)
		}
	}
	o.some.Store(len(o.until) > 0)
}

// patienceCut returns how many nanoseconds before their deadlines the calls to a shard stop waiting for a leader.
func (r *Router) patienceCut(shard uint32) int64 {
	o := &r.outages
	if !o.some.Load() {
		return 0
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.until[shard] <= r.now() {
		return 0
	}
	return int64(max(r.lim.Patience-outagePatience, 0))
}
