package pubsub

import (
	"maps"
)

// A producer of Celery subscribes to a channel for each result that it awaits, which may be hundreds of thousands. So a topic
// with one subscriber is small, and no operation on one subscription depends on the number of the others.
// The mutex of the hub guards all that is in this file.

// memoryOf returns the memory of a subscription whose name has so many bytes: the topic, its entries in the table and in the
// subscriber's list, and the name, which the allocator rounds up.
func memoryOf(nameBytes int) int { return 128 + nameBytes + nameBytes/8 }

// topic is a channel or a pattern with at least one subscriber. For each of them, it has its index in Subscriber.topics.
type topic struct {
	name    string
	first   *Subscriber           // nil once that one has left
	others  map[*Subscriber]int32 // nil without any
	firstAt int32
	kind    Kind
}

// has reports whether s is a subscriber. t may be nil.
func (t *topic) has(s *Subscriber) bool {
	if t == nil {
		return false
	}
	_, other := t.others[s]
	return other || t.first == s
}

func (t *topic) count() int {
	if t.first == nil {
		return len(t.others)
	}
	return len(t.others) + 1
}

// subscribers iterates over the subscribers, which may leave meanwhile.
func (t *topic) subscribers(yield func(*Subscriber) bool) {
	if t.first != nil && !yield(t.first) {
		return
	}
	for s := range t.others {
		if !yield(s) {
			return
		}
	}
}

// join adds a subscriber that t does not have.
func (t *topic) join(s *Subscriber) {
	switch {
	case t.first == nil:
		t.first = s
	case t.others == nil:
		t.others = make(map[*Subscriber]int32)
	}
	t.setIndex(s, int32(len(s.topics[t.kind])))
	s.topics[t.kind] = append(s.topics[t.kind], t)
}

func (t *topic) setIndex(s *Subscriber, at int32) {
	if s == t.first {
		t.firstAt = at
	} else {
		t.others[s] = at
	}
}

// leave removes a subscriber that t has. The last topic of its list takes the place of t.
func (t *topic) leave(s *Subscriber) {
	at := t.firstAt
	if s != t.first {
		at = t.others[s]
	}
	list := s.topics[t.kind]
	last := len(list) - 1
	list[last].setIndex(s, at)
	list[at] = list[last]
	list[last] = nil
	if list = list[:last]; last < cap(list)/4 {
		list = append([]*topic(nil), list...)
	}
	s.topics[t.kind] = list

	if s == t.first {
		t.first = nil
	} else if delete(t.others, s); len(t.others) == 0 {
		t.others = nil
	}
}

// topicTable has the topics of one kind. The zero value is empty.
type topicTable struct {
	byName map[string]*topic
	peak   int // the greatest length of this map
}

func (tt *topicTable) add(t *topic) {
	if tt.byName == nil {
		tt.byName = make(map[string]*topic)
	}
	tt.byName[t.name] = t
	tt.peak = max(tt.peak, len(tt.byName))
}

// remove deletes t. A map keeps its memory, so one that has lost three quarters of its topics is replaced. A loop
// over the old one may then meet topics without subscribers.
func (tt *topicTable) remove(t *topic) {
	const small = 64
	delete(tt.byName, t.name)
	if n := len(tt.byName); tt.peak > small && n < tt.peak/4 {
		tt.byName, tt.peak = maps.Collect(maps.All(tt.byName)), n
	}
}
