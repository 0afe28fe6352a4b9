package shard

import (
	"math"
	"slices"
	"sync"
	"time"

	"millrace/internal/base/limit"
	"millrace/internal/format/feed"
	"millrace/internal/protocol/call"
)

const (
	// ringBytes bounds the messages that a replica keeps, and ringAge their age. A node that needs older ones closes its subscribers.
	ringBytes = 8 << 20
	ringAge   = time.Minute
	// Messages of several MiB have room of their own, but for a shorter time, because every replica of every shard keeps them.
	ringLargeBytes = 3 * limit.CommandBytes
	ringLargeAge   = 3 * time.Second
	// ringTick is the time between two looks for old messages.
	ringTick = time.Second
	// maxFollowWait bounds the wait of a Follow call, and maxFollows the calls that wait. Each node has one.
	maxFollowWait = 10 * time.Second
	maxFollows    = 4096
)

// messages keeps the messages that a replica has applied, and answers Follow calls. All replicas keep the same
// messages under the same indexes, so a node that follows the shard goes on with the next leader.
type messages struct {
	watch  stopwatch
	staged []feed.Record // of the batch that is not committed yet; owned by the goroutine that applies

	mu      sync.Mutex
	ring    feed.Ring // guarded by mu, as all below
	waiting []*follow
	expiry  *time.Timer // runs expire; nil while the ring is empty
}

// follow is a Follow call that waits for messages.
type follow struct {
	call  *call.Call
	after uint64
	timer *time.Timer
	page  []byte // its reply, once it waits no more
}

func newMessages(watch stopwatch) *messages {
	return &messages{watch: watch, ring: feed.Ring{MaxBytes: ringBytes, LargeBytes: ringLargeBytes}}
}

// stage takes the messages that the record at index has published, if there are any.
func (m *messages) stage(published []byte, index uint64) {
	if len(published) > 0 {
		m.staged = append(m.staged, feed.Record{Index: index, Messages: published, AddedNS: m.watch.now()})
	}
}

// committed shows the staged messages, because the state has reached index. end is nil while the log goes on.
func (m *messages) committed(index uint64, end *End) {
	m.answer(func() {
		m.ring.Add(index, m.staged)
		if end != nil {
			m.ring.End(end.Heir)
		}
		if len(m.staged) > 0 && m.expiry == nil {
			m.expiry = time.AfterFunc(ringTick, m.expire)
		}
	}, m.hasNews)
	clear(m.staged)
	m.staged = m.staged[:0]
}

// loaded notes that the state is at index, after a start or a snapshot.
func (m *messages) loaded(index uint64, end *End) {
	m.staged = nil
	m.mu.Lock()
	m.ring.Resume(index)
	m.mu.Unlock()
	m.committed(index, end)
}

func (m *messages) hasNews(f *follow) bool { return m.ring.HasNews(f.after) }

// answer runs change under the mutex, unless it is nil, and then answers the waiting calls that are due.
func (m *messages) answer(change func(), due func(*follow) bool) {
	var done []*follow
	m.mu.Lock()
	if change != nil {
		change()
	}
	m.waiting = slices.DeleteFunc(m.waiting, func(f *follow) bool {
		if !due(f) {
			return false
		}
		f.timer.Stop()
		f.page, done = m.ring.Page(f.after), append(done, f)
		return true
	})
	m.mu.Unlock()
	for _, f := range done {
		f.call.Done(call.Result{Reply: f.page})
	}
}

// release answers c if it waits, or all waiting calls if c is nil. Their pages say how far the log has no messages.
func (m *messages) release(c *call.Call) {
	m.answer(nil, func(f *follow) bool { return c == nil || f.call == c })
}

// expire drops old messages, so that an idle shard holds none.
func (m *messages) expire() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ring.Expire(m.watch.now() - int64(ringAge))
	m.ring.ExpireLarge(m.watch.now() - int64(ringLargeAge))
	if m.expiry = nil; m.ring.Bytes() > 0 {
		m.expiry = time.AfterFunc(ringTick, m.expire)
	}
}

// close answers the waiting calls and drops the messages, because the replica has stopped.
func (m *messages) close() {
	m.release(nil)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.ring.Expire(math.MaxInt64)
	if m.expiry != nil {
		m.expiry.Stop()
	}
}

// ended reports whether the ring has come to the end of the log.
func (m *messages) ended() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ring.Ended()
}

// serve answers c with the page after an index, at once or when there is news.
func (m *messages) serve(c *call.Call, after uint64) {
	var res call.Result
	m.mu.Lock()
	switch {
	case after == feed.Now || m.ring.HasNews(after):
		res.Reply = m.ring.Page(after)
	case len(m.waiting) >= maxFollows:
		res.Err = call.ErrOverloaded
	default:
		wait := time.Duration(min(c.BlockMS, uint64(maxFollowWait.Milliseconds()))) * time.Millisecond
		m.waiting = append(m.waiting, &follow{call: c, after: after, timer: time.AfterFunc(wait, func() { m.release(c) })})
	}
	m.mu.Unlock()
	if res.Reply != nil || res.Err != nil {
		c.Done(res)
	}
}

// follow takes a Follow call, or returns why it is refused. The leader serves it in any term, because it has each message
// first. After the end of the log every replica does, because the shard may not elect a leader any more.
func (s *Shard) follow(c *call.Call) error {
	after, err := feed.ParseRequest(c.Cmds)
	term := s.leads()
	switch {
	case err != nil:
		return errEmptyCall
	case s.messages.ended():
	case term == 0:
		return s.hint()
	case after == feed.Now:
		return s.reads.lookSoon(term, s.reads.deadline(c), func(err error) {
			if err != nil {
				c.Done(call.Result{Err: err})
				return
			}
			s.messages.serve(c, after)
		})
	}
	s.messages.serve(c, after)
	return nil
}

// MessageBytes returns the memory of the published messages that this replica keeps.
func (s *Shard) MessageBytes() int {
	s.messages.mu.Lock()
	defer s.messages.mu.Unlock()
	return s.messages.ring.Bytes()
}
