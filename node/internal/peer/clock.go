package peer

import (
	"encoding/binary"
	"time"
)

// The answer to a ping has the clock of the node that answers, in ms since the Unix epoch:
//
//	| clockMS |
//	| u64     |

// clockReading is the time that another node's clock showed when the answer to a ping arrived, or a little
// earlier: the answer's way is not added. So no delay makes the clock seem to be ahead.
type clockReading struct {
	ms int64
	at time.Time // has the monotonic clock, so that changes of this node's time do not matter
}

// appendClock appends the payload of the answer to a ping.
func (p *Peers) appendClock(dst []byte) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(p.cfg.Clock()))
}

// noteClock takes the payload of the answer to a ping.
func (l *link) noteClock(payload []byte) {
	if len(payload) == 8 {
		l.clock.Store(&clockReading{int64(binary.BigEndian.Uint64(payload)), time.Now()})
	}
}

// Clock returns the present time of another node's clock, in ms since the Unix epoch. It goes on from the last
// answer to a ping, also when the node is not connected any more. ok is false if there was none.
func (p *Peers) Clock(node string) (ms int64, ok bool) {
	l, found := p.links.Load(node)
	if !found {
		return 0, false
	}
	r := l.(*link).clock.Load()
	if r == nil {
		return 0, false
	}
	return r.ms + time.Since(r.at).Milliseconds(), true
}
