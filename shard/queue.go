package shard

import (
	"slices"
	"time"

	"millrace/internal/base/mutant"
	"millrace/internal/base/sizes"
	"millrace/internal/protocol/call"
	"millrace/shard/internal/format"
)

// writeQueue holds the calls that wait for a record, and decides which of them the next record takes.
// The calls of one lane keep their order. Other lanes may pass a lane with large calls (see promoteSmall) or
// with expensive ones (see requeue). The proposer owns the queue and guards it with its mutex.
type writeQueue struct {
	calls  []queued
	bytes  int   // sum of their sizes
	large  int   // the part of bytes that is in large calls
	groups []int // lengths of the runs of calls at the front that share no record with those behind; see requeue
	window int   // most calls that the next record takes, if not zero; it doubles with each record
	passed bool  // the last record let small calls pass large ones
}

// maxPassed bounds the calls that small ones pass for one record, because each of them has to be looked at.
const maxPassed = 1024

// isLarge reports whether a call of so many bytes lets others pass.
func isLarge(size int, lim *Limits) bool { return size > min(sizes.Large, lim.RecordBytes/2) }

func (q *writeQueue) len() int { return len(q.calls) }

// admits reports whether there is room for a call of the given size. The last call may exceed the bound, so that
// smaller calls cannot keep it out for ever. The last quarter of the bytes is for small calls, however far the last
// large one reaches into it.
func (q *writeQueue) admits(size int, lim *Limits) bool {
	forLarge := lim.QueueBytes - lim.QueueBytes/4
	if isLarge(size, lim) {
		return q.len() < lim.QueueCalls && q.bytes < forLarge
	}
	return q.len() < lim.QueueCalls && q.bytes-max(q.large-forLarge, 0) < lim.QueueBytes
}

// count adds the bytes of calls that come, with the sign +1, or of calls that go, with -1.
func (q *writeQueue) count(sign int, list ...queued) {
	for i := range list {
		q.bytes += sign * list[i].size
		if list[i].large {
			q.large += sign * list[i].size
		}
	}
}

func (q *writeQueue) push(c queued) {
	q.calls = append(q.calls, c)
	q.count(+1, c)
}

// pushFront puts calls that were taken back before all others.
func (q *writeQueue) pushFront(list []queued) {
	if len(list) > 0 {
		q.calls = slices.Concat(list, q.calls)
		q.count(+1, list...)
	}
}

// requeue is pushFront for the calls of a record that was not run to its end. The expensive lanes then let all
// others pass. Say a record had calls of the lanes A, B and C, and the calls of A are expensive:
//
//	record  A1 A2 | B1 A3 C1       stopped after A2
//	queue   A4 C2                  came meanwhile
//	then    B1 C1 | C2 | A3 A4
//
// The commands of blocked calls come last in a record (see serve.go). So that they get to run,
// the next record takes no calls that came meanwhile. Nor does it take expensive calls while others wait, because
// the replies of a record are given together. It takes at most twice the number of calls that ran, because each call
// that does not run has been written to the log in vain.
func (q *writeQueue) requeue(list []queued, ran int, expensive []uint32) {
	slices.Sort(expensive)
	isExpensive := func(c *queued) bool {
		_, found := slices.BinarySearch(expensive, c.call.Lane)
		return found && (c.waiter == nil || c.call.Lane != 0) // such a blocked call belongs to no lane
	}
	last, first := split(list, isExpensive)
	later, soon := split(q.calls, isExpensive)
	q.calls = slices.Concat(first, soon, last, later)
	q.count(+1, list...)
	q.groups, q.window = []int{len(first), len(soon)}, 2*ran
}

// promoteShort follows requeue if one call has taken a whole record's budget. Others like it may wait, each for seconds. So of the
// groups that requeue has formed, the lanes without such a call come first. mayBeLong reports whether a call is of that kind.
func (q *writeQueue) promoteShort(mayBeLong func(*call.Call) bool) {
	long := make(map[uint32]bool)
	for i := range q.calls {
		if c := q.calls[i].call; mayBeLong(c) {
			long[c.Lane] = true
		}
	}
	isLong := func(c *queued) bool { return long[c.call.Lane] && (c.waiter == nil || c.call.Lane != 0) }
	first, soon := q.groups[0], q.groups[1]
	longFirst, shortFirst := split(q.calls[:first], isLong)
	longSoon, shortSoon := split(q.calls[first:first+soon], isLong)
	copy(q.calls, slices.Concat(shortFirst, shortSoon, longFirst, longSoon))
	q.groups = []int{len(shortFirst), len(shortSoon), len(longFirst), len(longSoon)}
}

// promoteSmall moves the small calls that the next record takes to the front, and returns their number. It returns
// zero if no call has to let others pass. Say the lanes A and B have large calls, in capitals, and small ones:
//
//	queue    A1 A2 a3 B1 b2 c1
//	records  c1 | A1 | A2 | a3 | B1 | b2
//
// a3 and b2 stay behind the large calls of their lanes. Every second record begins with the first call of the
// queue, so that large calls do not starve.
func (q *writeQueue) promoteSmall(lim *Limits, full int) int {
	if q.passed {
		q.passed = false
		return 0
	}
	var behind map[uint32]bool // lanes with a large call
	var stay []queued
	n, size := 0, format.RecordHeaderLen
	for i := 0; i < q.len() && len(stay) < maxPassed; i++ {
		c := q.calls[i]
		if behind[c.call.Lane] && !mutant.CallsOvertake || isLarge(c.size, lim) {
			if behind == nil {
				behind = make(map[uint32]bool)
			}
			behind[c.call.Lane] = true
			stay = append(stay, c)
			continue
		}
		if size += c.size; size > full {
			break
		}
		q.calls[n] = c
		n++
	}
	copy(q.calls[n:], stay)
	if len(stay) == 0 {
		return 0
	}
	q.passed = n > 0
	return n
}

// take moves the calls of the next record, which is closed at full bytes, into a proposal. It returns nil if the queue is empty.
func (q *writeQueue) take(lim *Limits, full int) *proposal {
	most := q.len()
	if q.groups = slices.DeleteFunc(q.groups, func(n int) bool { return n == 0 }); len(q.groups) > 0 {
		most = min(most, q.groups[0])
	} else if small := q.promoteSmall(lim, full); small > 0 {
		most = small
	}
	if q.window > 0 {
		most, q.window = min(most, q.window), min(2*q.window, lim.QueueCalls)
	}
	size, n := format.RecordHeaderLen, 0
	for ; n < most && (n == 0 || size+q.calls[n].size <= full); n++ {
		size += q.calls[n].size
	}
	if n == q.len() {
		q.groups, q.window = nil, 0
	} else if len(q.groups) > 0 {
		q.groups[0] -= n
	}
	if n == 0 {
		return nil
	}
	prop := &proposal{bytes: size}
	q.count(-1, q.calls[:n]...)
	if n == q.len() {
		prop.calls, q.calls = q.calls, make([]queued, 0, n) // the next record is likely to be as full
		return prop
	}
	prop.calls = append(make([]queued, 0, n), q.calls[:n]...)
	clear(q.calls[:n])
	q.calls = q.calls[n:]
	return prop
}

// expire takes the calls out that have waited too long, and returns them. The shard has made no progress for the time idle.
func (q *writeQueue) expire(now int64, idle time.Duration) (expired []queued) {
	q.calls = slices.DeleteFunc(q.calls, func(c queued) bool {
		late := c.late(now, idle)
		if late {
			expired = append(expired, c)
		}
		return late
	})
	q.count(-1, expired...)
	return expired
}

// sizeOf returns the bytes that calls add to a record.
func sizeOf(list []queued) (bytes int) {
	for i := range list {
		bytes += list[i].size
	}
	return bytes
}

// split returns the elements of list for which yes returns true, and the others, both in
// order.
func split(list []queued, yes func(*queued) bool) (in, out []queued) {
	for i := range list {
		if yes(&list[i]) {
			in = append(in, list[i])
		} else {
			out = append(out, list[i])
		}
	}
	return in, out
}
