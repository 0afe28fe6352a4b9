package pubsub

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
)

func liveBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// subscribeToResults subscribes as a producer of Celery does, until it has n channels or is refused. It returns their number.
func subscribeToResults(h *Hub, s *Subscriber, producer, n int) int {
	for i := s.Count(Channel); i < n; i++ {
		name := fmt.Appendf(nil, "celery-task-meta-%04d%032d", producer, i)
		if err := h.Subscribe(s, Channel, [][]byte{name}, func([]byte, <-chan struct{}) {}); errors.Is(err, errMemory) {
			break
		}
	}
	return s.Count(Channel)
}

// The sizes lie on both sides of a doubling of the table.
func TestSubscriptionsTakeWhatTheyCount(t *testing.T) {
	h := newHub(t, func() {})
	subscribe(t, h, Channel, "other")
	s, before := NewSubscriber(new(recorder), 2), liveBytes()
	for _, n := range []int{50_000, 62_000} {
		subscribeToResults(h, s, 0, n)
		if taken := liveBytes() - before; taken > s.Bytes() || taken < s.Bytes()*2/3 {
			t.Errorf("%d subscriptions take %d bytes, and count as %d", n, taken, s.Bytes())
		}
	}
	h.Leave(s)
	if kept := liveBytes() - before; kept > 64<<10 {
		t.Errorf("%d bytes are kept", kept)
	}
}

// The hub has the memory of a node with 256 MiB.
func TestLargeSubscribersLeaveRoom(t *testing.T) {
	h := newHub(t, func() {})
	h.cfg.MemoryBytes = 64 << 20
	for producer, least := range []int{200_000, 50_000, 10_000} {
		if n := subscribeToResults(h, NewSubscriber(new(recorder), 2), producer, 1<<20); n < least || h.bytes > h.cfg.MemoryBytes {
			t.Errorf("producer %d has %d subscriptions, and all take %d bytes", producer, n, h.bytes)
		}
	}
}

func TestTopicsAgreeWithAModel(t *testing.T) {
	h, rng := newHub(t, func() {}), rand.New(rand.NewPCG(1, 2))
	var subscribers [3]*Subscriber
	var model [3][200]bool
	for i := range subscribers {
		subscribers[i] = NewSubscriber(new(recorder), 2)
	}
	for range 20_000 {
		i, channel := rng.IntN(len(model)), rng.IntN(len(model[0]))
		name := fmt.Append(nil, channel)
		switch choice := rng.IntN(200); {
		case choice == 0:
			h.Leave(subscribers[i])
			clear(model[i][:])
		case choice < 70:
			h.Unsubscribe(subscribers[i], Channel, [][]byte{name}, func([]byte) {})
			model[i][channel] = false
		default:
			h.Subscribe(subscribers[i], Channel, [][]byte{name}, func([]byte, <-chan struct{}) {})
			model[i][channel] = true
		}
		want := 0
		for j, s := range subscribers {
			listed := slices.ContainsFunc(s.topics[Channel], func(t *topic) bool { return t.name == string(name) })
			if listed != model[j][channel] {
				t.Fatalf("subscriber %d lists channel %d: %t", j, channel, listed)
			}
			if listed {
				want++
			}
		}
		if got := h.Receivers(name, false); got != want {
			t.Fatalf("channel %d has %d subscribers, want %d", channel, got, want)
		}
	}
}

func TestMatchingAllocatesNothing(t *testing.T) {
	h, channel := newHub(t, func() {}), []byte("news")
	subscribe(t, h, Pattern, fmt.Sprintf("%0100d*", 1))
	if n := testing.AllocsPerRun(10, func() { h.Receivers(channel, false) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
