package dispatch

import (
	"slices"

	"millrace/internal/protocol/call"
)

// SendAhead lets the first attempt of a blocking job travel with the ordered writes that are
// queued for its shard, so that the shard puts them into one record. For example, a consumer sends
//
//	XACK s g 1-1 …   XREADGROUP GROUP g c BLOCK 0 STREAMS s >
//
// SendAhead reports whether it took the job, which it does not if no write is queued. The
// caller then adds no job until the writes have ended, and gives j to Start or to Cancel.
// Before Start, j is not sent a second time.
//
// The order holds. A refused write is sent again, unless the shard may have accepted j.
// Then the write ends as not done.
func (p *Pipeline) SendAhead(j *Job, limits Limits) bool {
	carrier := p.lanes[j.Shard]
	if carrier == nil || len(carrier.queue) == 0 {
		return false
	}
	l := p.newSoloLane(j, limits)
	l.carrier, carrier.follower = carrier, l
	return true
}

// leaveCarrier lets l send by itself.
func (l *lane) leaveCarrier() {
	if l.carrier != nil {
		l.carrier.follower, l.carrier = nil, nil
	}
}

// addFollower adds the call that is to go ahead to the batch, if the batch has the last of the
// queued writes. It returns the lane of that call, which it has marked as pumping, or nil.
func (l *lane) addFollower() *lane {
	f := l.follower
	if f == nil || len(l.queue)+l.reads > 0 || len(f.queue) == 0 || f.queue[0].tries > 0 {
		return nil
	}
	f.node, f.term, f.monitor, f.pumping = l.node, l.term, l.monitor, true
	c := f.prepare()
	c.Lane = l.id // it stays behind the writes also if the shard postpones them
	l.batch = append(l.batch, c)
	return f
}

// endOvertaken ends the queued writes that a leader has refused while it may have accepted the call
// that went ahead. A replica that does not lead has refused both.
func (l *lane) endOvertaken() {
	if f := l.follower; f == nil || f.writes == 0 && !f.doubt && f.accepted == 0 {
		return
	}
	l.queue = slices.DeleteFunc(l.queue, func(j *Job) bool {
		if j.Kind != call.Write || j.tries == 0 || notLeader(j.err) {
			return false
		}
		j.overtaken()
		return true
	})
	l.releaseChildren()
}
