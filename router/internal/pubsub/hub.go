package pubsub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/feed"
	"millrace/internal/lang/glob"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// Config is the environment of a Hub. Its functions may be called from any goroutine.
type Config struct {
	// Forged reports whether only Announce may send a message, so that it is dropped if it comes from a shard. It may be nil.
	Forged  func(channel []byte) bool
	Backend call.Nodes
	Leaders call.Leaders
	// Shards returns the IDs of the data shards on the cluster map. If it is nil, the only messages are those of Announce,
	// and only MemoryBytes and Log are needed.
	Shards func() []uint32
	// Informants returns the nodes that may know the leader of a shard, and none if the map lacks the shard.
	Informants func(shard uint32) []string
	// Pace is called after every few megabytes that were pushed. It may wait for the subscribers to catch up, which holds only deliveries.
	Pace func()
	// MemoryBytes bounds the memory of all subscriptions. One subscriber gets at most three quarters of what the others leave.
	MemoryBytes int
	// Patience is how long a shard may give no answer before the subscribers are closed.
	Patience time.Duration
	// Idle returns for how long a shard has made no progress.
	Idle func(shard uint32) time.Duration
	Log  *slog.Logger
}

// Kind is one of the three namespaces of subscriptions.
type Kind uint8

// The kinds of subscriptions.
const (
	Channel Kind = iota // SUBSCRIBE
	Pattern             // PSUBSCRIBE
	Sharded             // SSUBSCRIBE
	kinds
)

// prefix returns the letter by which the words of a kind begin, as in "pmessage".
func (k Kind) prefix() string { return [...]string{"", "p", "s"}[k] }

const (
	// MaxPatternBytes bounds a pattern and maxPatterns the patterns of a node, because each message is compared with all.
	MaxPatternBytes = 1 << 10
	maxPatterns     = 16 << 10
)

// The refusals of Subscribe. Their texts are replies.
var (
	ErrLongName     = fmt.Errorf("ERR The name of a channel has at most %d bytes, and a pattern %d", feed.MaxChannel, MaxPatternBytes)
	errManyPatterns = fmt.Errorf("OVERLOADED The clients of a node may subscribe to %d patterns.", maxPatterns)                           //nolint:staticcheck // a reply
	errMemory       = errors.New("OVERLOADED The subscriptions would take more memory than this node has left for them; raise --memory.") //nolint:staticcheck // a reply
)

// Sink is the connection of a subscriber. The hub calls it with its mutex held, so it must neither block nor call the hub.
type Sink interface {
	// Push sends encoded messages. Other subscribers share the bytes, and the outer slice is used again.
	Push(frames [][]byte)
	// Close ends the connection.
	Close()
}

// Subscriber is the subscriptions of one connection.
type Subscriber struct {
	sink   Sink
	counts [kinds]atomic.Int64
	bytes  atomic.Int64

	// Guarded by the mutex of the hub.
	proto  uint8
	topics [kinds][]*topic // in no order; each topic knows its index
	queued [][]byte        // frames that the running delivery has yet to push
}

// NewSubscriber returns a subscriber without subscriptions, whose client speaks a version of RESP.
func NewSubscriber(sink Sink, proto uint8) *Subscriber { return &Subscriber{sink: sink, proto: proto} }

// Count returns the number of subscriptions of a kind. s may be nil.
func (s *Subscriber) Count(k Kind) int {
	if s == nil {
		return 0
	}
	return int(s.counts[k].Load())
}

// Active reports whether s has any subscription. s may be nil.
func (s *Subscriber) Active() bool { return s != nil && s.bytes.Load() > 0 }

// Bytes returns about how much memory the subscriptions take.
func (s *Subscriber) Bytes() int { return int(s.bytes.Load()) }

// appendAck appends the reply about one name of a SUBSCRIBE or UNSUBSCRIBE. As in Redis, sharded channels are counted apart.
func (s *Subscriber) appendAck(b []byte, k Kind, verb string, name resp.Value) []byte {
	n := s.Count(Channel) + s.Count(Pattern)
	if k == Sharded {
		n = s.Count(Sharded)
	}
	ack := resp.Value{Kind: resp.KindPush, Elems: []resp.Value{resp.BulkString(k.prefix() + verb), name, resp.Int(int64(n))}}
	return resp.AppendValue(b, ack, int(s.proto))
}

// Hub has the subscribers of a node. Its methods may be called from any goroutine.
type Hub struct {
	cfg     Config
	running sync.WaitGroup // the goroutines of followers

	delivering sync.Mutex // is held during a delivery, also in its pauses, and is taken before mu

	mu        sync.Mutex
	topics    [kinds]topicTable        // guarded by mu, as all below
	bytes     int                      // of all subscriptions
	active    map[*Subscriber]struct{} // those with a subscription
	idleSince time.Time                // when active became empty
	follower  *follower                // nil while the node follows no shard
	fanOut    fanOut
	closed    bool
	dropped   int64 // see Stats
}

// New returns a Hub, which the caller has to close.
func New(cfg Config) *Hub {
	h := &Hub{cfg: cfg, active: make(map[*Subscriber]struct{})}
	h.fanOut = fanOut{topics: &h.topics, pause: h.pause, drop: h.drop}
	return h
}

// pause lets a delivery wait for its subscribers, and others use the hub meanwhile. h.mu is held.
func (h *Hub) pause() {
	h.mu.Unlock()
	defer h.mu.Lock()
	h.cfg.Pace()
}

// Close stops following the shards, and waits for the goroutines that did.
func (h *Hub) Close() {
	h.mu.Lock()
	h.closed = true
	h.stopFollowing()
	h.mu.Unlock()
	h.running.Wait()
}

// Subscribe adds subscriptions, or none if it returns an error, whose text is the reply. Otherwise it calls ack with
// the reply before any message for them is pushed. The client may have the reply once ready is closed, which it is
// already unless the node has yet to follow all shards. ack has the limits of a Sink.
func (h *Hub) Subscribe(s *Subscriber, k Kind, names [][]byte, ack func(reply []byte, ready <-chan struct{})) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.admit(s, k, names); err != nil {
		return err
	}
	var reply []byte
	for _, name := range names {
		h.add(s, k, name)
		reply = s.appendAck(reply, k, "subscribe", resp.Bulk(name))
	}
	if h.follower == nil {
		h.startFollowing()
	}
	ack(reply, h.follower.ready)
	return nil
}

// admit returns why s must not subscribe to names, or nil.
func (h *Hub) admit(s *Subscriber, k Kind, names [][]byte) error {
	more, topics := 0, len(h.topics[k].byName)
	for _, name := range names {
		if len(name) > feed.MaxChannel || k == Pattern && len(name) > MaxPatternBytes {
			return ErrLongName
		}
		t := h.topics[k].byName[string(name)]
		if !t.has(s) {
			more += memoryOf(len(name))
		}
		if t == nil {
			topics++
		}
	}
	// A subscriber must leave a third as much as it holds, so that a few large ones do not shut out the small ones.
	left := h.cfg.MemoryBytes - h.bytes - more
	switch {
	case more > 0 && left < (s.Bytes()+more)/3:
		return errMemory
	case k == Pattern && topics > maxPatterns:
		return errManyPatterns
	}
	return nil
}

func (h *Hub) add(s *Subscriber, k Kind, name []byte) {
	t := h.topics[k].byName[string(name)]
	if t.has(s) {
		return
	}
	if t == nil {
		t = &topic{kind: k, name: string(name)}
		h.topics[k].add(t)
	}
	t.join(s)
	h.active[s] = struct{}{}
	h.bytes += memoryOf(len(name))
	s.counts[k].Add(1)
	s.bytes.Add(int64(memoryOf(len(name))))
}

func (h *Hub) remove(s *Subscriber, t *topic) {
	s.flush()
	if t.leave(s); t.count() == 0 {
		h.topics[t.kind].remove(t)
	}
	h.bytes -= memoryOf(len(t.name))
	s.counts[t.kind].Add(-1)
	if s.bytes.Add(-int64(memoryOf(len(t.name)))) == 0 {
		if delete(h.active, s); len(h.active) == 0 {
			h.idleSince = time.Now()
		}
	}
}

// Unsubscribe removes subscriptions, or all of a kind if there are no names. It calls ack with the reply, after which
// no message is pushed for them. ack has the limits of a Sink.
func (h *Hub) Unsubscribe(s *Subscriber, k Kind, names [][]byte, ack func(reply []byte)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(names) == 0 {
		for _, t := range s.topics[k] {
			names = append(names, []byte(t.name))
		}
		slices.SortFunc(names, bytes.Compare)
	}
	var reply []byte
	for _, name := range names {
		if t := h.topics[k].byName[string(name)]; t.has(s) {
			h.remove(s, t)
		}
		reply = s.appendAck(reply, k, "unsubscribe", resp.Bulk(name))
	}
	if len(names) == 0 {
		reply = s.appendAck(reply, k, "unsubscribe", resp.Null())
	}
	ack(reply)
}

// Leave removes all subscriptions of s, which may be nil.
func (h *Hub) Leave(s *Subscriber) {
	if s == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.removeAll(s)
}

func (h *Hub) removeAll(s *Subscriber) {
	for k := range kinds {
		for n := len(s.topics[k]); n > 0; n-- {
			h.remove(s, s.topics[k][n-1])
		}
	}
}

// SetProto changes the version of RESP of s, which may be nil. It calls ack between the last message in the old
// version and the first in the new one. ack has the limits of a Sink.
func (h *Hub) SetProto(s *Subscriber, proto uint8, ack func()) {
	if s != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		s.flush()
		s.proto = proto
	}
	ack()
}

// Holds reports whether any subscription of s matches. s may be nil.
func (h *Hub) Holds(s *Subscriber, matches func(k Kind, name []byte) bool) bool {
	if !s.Active() {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for k := range kinds {
		for _, t := range s.topics[k] {
			if matches(k, []byte(t.name)) {
				return true
			}
		}
	}
	return false
}

// Receivers returns how often a message to a channel would be pushed on this node.
func (h *Hub) Receivers(channel []byte, sharded bool) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fanOut.match(channel, sharded, func(t *topic, decided bool) {
		if decided {
			n += t.count()
		}
	})
	return n
}

// Names returns the names of a kind that have subscribers and match a pattern, in no order. A nil pattern matches all.
func (h *Hub) Names(k Kind, pattern []byte) []string {
	h.mu.Lock()
	names := slices.Collect(maps.Keys(h.topics[k].byName))
	h.mu.Unlock()
	return slices.DeleteFunc(names, func(name string) bool { return pattern != nil && !glob.Match(pattern, []byte(name)) })
}

// Subscribers returns the number of subscribers of a name.
func (h *Hub) Subscribers(k Kind, name []byte) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if t := h.topics[k].byName[string(name)]; t != nil {
		return t.count()
	}
	return 0
}

// Stats are the numbers of a Hub.
type Stats struct {
	Subscribers int        // connections with a subscription
	Topics      [kinds]int // names with a subscriber, by Kind
	Fetched     int64      // messages that came from shards
	Pushed      int64      // messages that went to subscribers
	Dropped     int64      // subscribers that were closed because they would have missed messages
}

// Stats returns the present numbers.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	st := Stats{Subscribers: len(h.active), Fetched: h.fanOut.fetched, Pushed: h.fanOut.pushed, Dropped: h.dropped}
	for k := range kinds {
		st.Topics[k] = len(h.topics[k].byName)
	}
	return st
}

// linger is how long a node without subscribers goes on following, so that the next SUBSCRIBE need not wait.
const linger = 10 * time.Second

// follower is one period in which a node follows all shards without a gap.
type follower struct {
	ctx      context.Context
	stop     context.CancelFunc
	ready    chan struct{} // closed once starting is zero
	starting int           // shards whose index is not known yet; guarded by the mutex of the hub
}

// startFollowing begins a period. h.mu is held.
func (h *Hub) startFollowing() {
	f := &follower{ready: make(chan struct{})}
	f.ctx, f.stop = context.WithCancel(context.Background())
	h.follower = f
	if h.cfg.Shards == nil {
		close(f.ready)
		return
	}
	for _, shard := range h.cfg.Shards() {
		h.follow(f, shard, feed.Now)
	}
}

// stopFollowing ends the period, if there is one. h.mu is held.
func (h *Hub) stopFollowing() {
	if h.follower != nil {
		h.follower.stop()
		h.follower, h.fanOut.stopped = nil, true
	}
}

// follow starts the goroutine that delivers the messages of a shard after an index. h.mu is held.
func (h *Hub) follow(f *follower, shard uint32, after uint64) {
	if h.closed {
		return
	}
	if after == feed.Now {
		f.starting++
	}
	h.running.Go(func() {
		src := source{cfg: &h.cfg, shard: shard}
		for {
			page, messages, err := src.next(f.ctx, after)
			if err != nil {
				h.fail(f, shard, err)
				return
			}
			woken, more := h.take(f, after == feed.Now, page.Child, messages)
			if !more {
				return
			}
			time.Sleep(batchPause(woken, len(page.Messages)))
			after = page.Through
		}
	})
}

// batchPause returns the pause after a page of so many bytes has woken so many subscribers. Each of them costs a system call,
// however few messages it gets. So after a small page for many, the next messages are left to gather.
func batchPause(woken, bytes int) time.Duration {
	const fewSubscribers, fullPage, perSubscriber, longest = 8, 32 << 10, 100 * time.Microsecond, 5 * time.Millisecond
	if woken < fewSubscribers || bytes >= fullPage {
		return 0
	}
	return min(time.Duration(woken)*perSubscriber, longest)
}

// take delivers the messages of a page. It returns how many subscribers got some, and whether the shard is to be followed
// further. first is true for the page that only tells the index, and child is that of the page.
func (h *Hub) take(f *follower, first bool, child uint32, messages []feed.Message) (woken int, more bool) {
	h.delivering.Lock()
	defer h.delivering.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.follower != f {
		return 0, false
	}
	if len(h.active) == 0 && time.Since(h.idleSince) > linger {
		h.stopFollowing()
		return 0, false
	}
	if h.cfg.Forged != nil {
		messages = slices.DeleteFunc(messages, func(m feed.Message) bool { return h.cfg.Forged(m.Channel) })
	}
	if woken = h.fanOut.deliver(messages); h.follower != f {
		return 0, false
	}
	if child != 0 {
		after := uint64(feed.ChildStart)
		if first {
			after = feed.Now
		}
		h.follow(f, child, after)
		h.follow(f, child+1, after)
	}
	if first {
		if f.starting--; f.starting == 0 {
			close(f.ready)
		}
	}
	return woken, child == 0
}

// Announce sends a message of the node itself to its subscribers of a channel. payload has the limits of a Sink.
func (h *Hub) Announce(channel []byte, payload func(to Sink) []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.fanOut.match(channel, false, func(t *topic, decided bool) {
		if !decided {
			return
		}
		for s := range t.subscribers {
			s.sink.Push([][]byte{encode(t, []feed.Message{{Channel: channel, Payload: payload(s.sink)}}, s.proto)})
		}
	})
}

// fail ends the period f, and closes all subscribers because they might miss messages of a shard.
func (h *Hub) fail(f *follower, shard uint32, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.follower != f {
		return
	}
	h.stopFollowing()
	if len(h.active) > 0 {
		h.cfg.Log.Warn("subscribers closed: they would miss messages", "shard", shard, "subscribers", len(h.active), "error", err)
	}
	for s := range h.active {
		h.drop(s)
	}
}

// drop closes a subscriber that might miss a message. h.mu is held.
func (h *Hub) drop(s *Subscriber) {
	h.dropped++
	s.sink.Close() // first, so that the connection never goes on without its subscriptions
	h.removeAll(s)
}
