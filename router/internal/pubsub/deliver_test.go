package pubsub

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"millrace/internal/format/feed"
)

type recorder struct {
	got    []byte
	closed bool
}

func (r *recorder) Push(frames [][]byte) { r.got = append(r.got, bytes.Join(frames, nil)...) }
func (r *recorder) Close()               { r.closed = true }

// newHub returns a hub without shards, whose messages come from publish.
func newHub(t *testing.T, pace func()) *Hub {
	h := New(Config{Shards: func() []uint32 { return nil }, Pace: pace, MemoryBytes: 1 << 30})
	t.Cleanup(h.Close)
	return h
}

func subscribe(t *testing.T, h *Hub, k Kind, names ...string) (*Subscriber, *recorder) {
	r := new(recorder)
	s := NewSubscriber(r, 2)
	for _, name := range names {
		if err := h.Subscribe(s, k, [][]byte{[]byte(name)}, func([]byte, <-chan struct{}) {}); err != nil {
			t.Fatal(err)
		}
	}
	return s, r
}

func publish(h *Hub, channel string, payload []byte) {
	h.take(h.follower, false, 0, []feed.Message{{Channel: []byte(channel), Payload: payload}})
}

func TestCostlyPatternsCloseTheirSubscriber(t *testing.T) {
	h, channel := newHub(t, func() {}), strings.Repeat("a", feed.MaxChannel)
	patterns := make([]string, 200)
	for i := range patterns {
		patterns[i] = fmt.Sprint("*", channel[:1000], i)
	}
	_, costly := subscribe(t, h, Pattern, patterns...)
	_, plain := subscribe(t, h, Pattern, "*a", "*b*")
	if work := h.fanOut.match([]byte(channel), false, func(*topic, bool) {}); work > messageWork {
		t.Errorf("the work is %d", work)
	}
	if n := h.Receivers([]byte(channel), false); n != 1 {
		t.Errorf("%d receivers", n)
	}
	publish(h, channel, []byte("news"))
	if st := h.Stats(); !costly.closed || st.Dropped != 1 || st.Topics[Pattern] != 2 {
		t.Errorf("closed: %t, with %+v", costly.closed, st)
	}
	if n := bytes.Count(plain.got, []byte("news")); plain.closed || n != 1 {
		t.Errorf("the other subscriber has %d messages, and is closed: %t", n, plain.closed)
	}
}

// A subscriber that leaves during a pause gets its queued message before the reply, and nothing after it.
func TestHubIsFreeDuringPause(t *testing.T) {
	var h *Hub
	clients := make(map[*Subscriber]*recorder)
	h = newHub(t, func() {
		if !h.mu.TryLock() {
			t.Fatal("the mutex is held")
		}
		h.mu.Unlock()
		for s, r := range clients {
			if s.Active() {
				h.Unsubscribe(s, Channel, nil, func([]byte) { r.got = append(r.got, "left"...) })
			}
		}
	})
	for range 3 {
		s, r := subscribe(t, h, Channel, "a")
		clients[s] = r
	}
	publish(h, "a", make([]byte, paceBytes))
	for _, r := range clients {
		if n := bytes.Count(r.got, []byte("message")); n != 1 || !bytes.HasSuffix(r.got, []byte("left")) {
			t.Errorf("%d messages, and at the end %q", n, r.got[max(len(r.got)-8, 0):])
		}
	}
}
