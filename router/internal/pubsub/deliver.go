package pubsub

import (
	"bytes"

	"millrace/internal/format/feed"
	"millrace/internal/lang/glob"
	"millrace/resp"
)

const (
	// maxQueued is the number of frames after which a subscriber gets them, although the delivery goes on.
	maxQueued = 64
	// paceBytes is the number of pushed bytes between two calls of Config.Pace.
	paceBytes = 4 << 20
	// messageWork bounds the work of comparing a channel with all patterns, as glob.MatchWithin counts it. Each pattern
	// has an equal share, up to patternWork. The least share is enough for any pattern whose only star is at its end.
	messageWork = 4 * MaxPatternBytes * maxPatterns
	patternWork = 1 << 20
)

// fanOut hands messages to their subscribers. The mutex of the hub guards it. One delivery runs at a time.
// It releases the mutex while it pauses, so a subscriber is flushed before it loses a subscription or changes its version of RESP.
//
// A message is encoded once for each topic and version of RESP, and the subscribers share the bytes. Consecutive messages to one
// channel share a frame, and a subscriber gets its frames together. So the cost for each subscriber grows slower than the traffic.
type fanOut struct {
	topics *[kinds]topicTable
	pause  func()            // calls Config.Pace without the mutex
	drop   func(*Subscriber) // closes one that might miss a message

	matched []*topic      // the topics of the present message; reused
	waiting []*Subscriber // those that may have queued frames
	full    []*Subscriber // those that have reached maxQueued
	unpaced int           // bytes since the last pause
	work    int           // of patterns since the last pause
	stopped bool          // the period of the running delivery has ended during a pause

	fetched, pushed int64 // see Stats
}

// match calls found with the topics that get a message to a channel, and with the patterns that their share of
// messageWork does not decide. It returns the work.
func (f *fanOut) match(channel []byte, sharded bool, found func(t *topic, decided bool)) (work int) {
	kind := Channel
	if sharded {
		kind = Sharded
	}
	if t := f.topics[kind].byName[string(channel)]; t != nil {
		found(t, true)
	}
	patterns := f.topics[Pattern].byName
	if sharded || len(patterns) == 0 {
		return 0
	}
	share := min(messageWork/len(patterns), patternWork)
	for _, t := range patterns {
		ok, n := glob.MatchWithin([]byte(t.name), channel, share)
		if work += n; ok || n > share {
			found(t, ok)
		}
	}
	return work
}

// topicsOf returns the topics that get a message, and drops the subscribers of undecided patterns. The result is valid
// until the next call.
func (f *fanOut) topicsOf(m feed.Message) []*topic {
	clear(f.matched)
	f.matched = f.matched[:0]
	f.work += f.match(m.Channel, m.Sharded, func(t *topic, decided bool) {
		if decided {
			f.matched = append(f.matched, t)
			return
		}
		for s := range t.subscribers {
			f.drop(s)
		}
	})
	return f.matched
}

// deliver pushes messages to their subscribers, in order. It returns about how many subscribers got some.
func (f *fanOut) deliver(messages []feed.Message) (woken int) {
	f.fetched += int64(len(messages))
	for f.stopped = false; len(messages) > 0 && !f.stopped; f.pace() {
		first, n := messages[0], 1
		for n < len(messages) && messages[n].Sharded == first.Sharded && bytes.Equal(messages[n].Channel, first.Channel) {
			n++
		}
		topics, step := f.topicsOf(first), n
		if len(topics) > 1 {
			step = 1 // a subscriber of two topics gets both copies of a message before the next message
		}
		for i := 0; i < n; i += step {
			for _, t := range topics {
				f.queue(t, messages[i:i+step])
			}
		}
		messages = messages[n:]
	}
	woken = len(f.waiting)
	f.waiting = f.push(f.waiting)
	return woken
}

// queue gives each subscriber of t one frame with the messages.
func (f *fanOut) queue(t *topic, messages []feed.Message) {
	var frames [4][]byte // by version of RESP
	for s := range t.subscribers {
		if frames[s.proto] == nil {
			frames[s.proto] = encode(t, messages, s.proto)
		}
		if len(s.queued) == 0 {
			f.waiting = append(f.waiting, s)
		}
		if s.queued = append(s.queued, frames[s.proto]); len(s.queued) == maxQueued {
			f.full = append(f.full, s)
		}
	}
	f.pushed += int64(t.count() * len(messages))
	f.full = f.push(f.full) // not in the loop, because the subscribers may change during a pause
}

// push flushes subscribers, and may pause after each. It returns the emptied list.
func (f *fanOut) push(list []*Subscriber) []*Subscriber {
	for _, s := range list {
		f.unpaced += s.flush()
		f.pace()
	}
	clear(list)
	return list[:0]
}

// pace pauses if enough was pushed or compared since the last pause.
func (f *fanOut) pace() {
	if f.unpaced >= paceBytes || f.work >= messageWork/4 {
		f.unpaced, f.work = 0, 0
		f.pause()
	}
}

// flush pushes the queued frames, and returns their size.
func (s *Subscriber) flush() (size int) {
	if len(s.queued) == 0 {
		return 0
	}
	s.sink.Push(s.queued)
	for _, frame := range s.queued {
		size += len(frame)
	}
	clear(s.queued)
	s.queued = s.queued[:0]
	return size
}

// encode returns messages to one channel as the subscribers of t get them.
func encode(t *topic, messages []feed.Message, proto uint8) []byte {
	head := []byte("*3\r\n")
	if proto == 3 {
		head[0] = '>'
	}
	head = resp.AppendBulk(head, []byte(t.kind.prefix()+"message"))
	if t.kind == Pattern {
		head[1] = '4'
		head = resp.AppendBulk(head, []byte(t.name))
	}
	head = resp.AppendBulk(head, messages[0].Channel)
	const framing = len("$1234567\r\n\r\n")
	size := 0
	for _, m := range messages {
		size += len(head) + framing + len(m.Payload)
	}
	b := make([]byte, 0, size)
	for _, m := range messages {
		b = resp.AppendBulk(append(b, head...), m.Payload)
	}
	return b
}
