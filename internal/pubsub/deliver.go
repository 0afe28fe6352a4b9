package pubsub

import (
	"bytes"

	"millrace/internal/glob"
	"millrace/internal/pubsub/feed"
	"millrace/resp"
)

const (
	// maxQueued is the number of frames after which a subscriber gets them, although the delivery goes on.
	maxQueued = 64
	// paceBytes is the number of pushed bytes between two calls of Config.Pace.
	paceBytes = 4 << 20
)

// fanOut hands messages to their subscribers. The mutex of the hub guards it.
//
// A message is encoded once for each topic and version of RESP, and the subscribers share the bytes. Consecutive messages to one
// channel share a frame, and a subscriber gets its frames together. So the cost for each subscriber grows slower than the traffic.
type fanOut struct {
	topics *[kinds]map[string]*topic
	pace   func()

	matched []*topic      // the result of match; reused
	waiting []*Subscriber // those that may have queued frames
	unpaced int           // bytes since the last call of pace

	fetched, pushed int64 // see Stats
}

// match returns the topics that get a message to a channel. The result is valid until the next call.
func (f *fanOut) match(channel []byte, sharded bool) []*topic {
	clear(f.matched)
	f.matched = f.matched[:0]
	kind := Channel
	if sharded {
		kind = Sharded
	}
	if t := f.topics[kind][string(channel)]; t != nil {
		f.matched = append(f.matched, t)
	}
	if !sharded {
		for _, t := range f.topics[Pattern] {
			if glob.Match(t.name, channel) {
				f.matched = append(f.matched, t)
			}
		}
	}
	return f.matched
}

// deliver pushes messages to their subscribers, in order. It returns about how many subscribers got some.
func (f *fanOut) deliver(messages []feed.Message) (woken int) {
	f.fetched += int64(len(messages))
	for len(messages) > 0 {
		first, n := messages[0], 1
		for n < len(messages) && messages[n].Sharded == first.Sharded && bytes.Equal(messages[n].Channel, first.Channel) {
			n++
		}
		topics, step := f.match(first.Channel, first.Sharded), n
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
	for _, s := range f.waiting {
		f.push(s)
	}
	clear(f.waiting)
	woken, f.waiting = len(f.waiting), f.waiting[:0]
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
			f.push(s)
		}
	}
	f.pushed += int64(len(t.subscribers) * len(messages))
}

func (f *fanOut) push(s *Subscriber) {
	if len(s.queued) == 0 {
		return
	}
	s.sink.Push(s.queued)
	for _, frame := range s.queued {
		f.unpaced += len(frame)
	}
	clear(s.queued)
	s.queued = s.queued[:0]
	if f.unpaced >= paceBytes {
		f.unpaced = 0
		f.pace()
	}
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
		head = resp.AppendBulk(head, t.name)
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
