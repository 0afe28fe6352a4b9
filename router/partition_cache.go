package router

import (
	"cmp"
	"hash/maphash"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"millrace/internal/format/op"
	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/streamid"
)

// maxLayouts bounds the layouts that a node caches. Beyond it, a new one replaces another of its bucket, and
// the next command on that stream takes two more round trips.
const maxLayouts = 4096

// A belief is what a node has learned about a partitioned stream. It may be out of date, because the partitions check it.
type belief struct {
	layout *partition.Layout
	// forgotten is set for a partition once it has said that it has no idempotent IDs from before the last SCALE or the CONVERT.
	forgotten []atomic.Bool
	trimmed   atomic.Pointer[spreadTrim]    // the last one, or nil
	doomed    atomic.Pointer[[]streamid.ID] // by partition; see belief.doomedBefore
}

func newBelief(l *partition.Layout) *belief {
	return &belief{layout: l, forgotten: make([]atomic.Bool, l.Holders())}
}

// beliefs is one version of a layoutCache. It is never changed, because a connection routes all its unanswered
// commands by one version. The next version shares all buckets but one, so a miss copies about 64 layouts of a full cache.
type beliefs struct {
	buckets [64]map[string]*belief
	count   int
}

var bucketSeed = maphash.MakeSeed()

// bucket returns the place of the map for a name.
func (b *beliefs) bucket(name []byte) *map[string]*belief {
	return &b.buckets[maphash.Bytes(bucketSeed, name)%uint64(len(b.buckets))]
}

// of returns the belief about a name, or nil. b may be nil.
func (b *beliefs) of(name []byte) *belief {
	if b == nil {
		return nil
	}
	return (*b.bucket(name))[string(name)]
}

// LayoutOf implements execplan.Layouts.
func (b *beliefs) LayoutOf(name []byte) *partition.Layout { return b.of(name).layoutOrNil() }

// LayoutFor implements execplan.Layouts.
func (b *beliefs) LayoutFor(argv [][]byte, key int) *partition.Layout {
	return b.ofCommand(argv, key).layoutOrNil()
}

func (b *belief) layoutOrNil() *partition.Layout {
	if b == nil {
		return nil
	}
	return b.layout
}

// A layoutCache holds the layouts that the clients of a node have needed. Any goroutine may use it.
type layoutCache struct {
	mu     sync.Mutex              // held to replace newest
	newest atomic.Pointer[beliefs] // nil while no layout is known
}

// learn notes the layout of a name. A nil layout says that the name is no partitioned stream.
func (lc *layoutCache) learn(name []byte, l *partition.Layout) {
	lc.mu.Lock()
	defer lc.mu.Unlock()
	old := lc.newest.Load()
	known := old.of(name)
	if known == nil && l == nil || known != nil && l != nil && known.layout.Same(l) {
		return
	}
	next := *cmp.Or(old, &beliefs{})
	bucket := next.bucket(name)
	byName := make(map[string]*belief, len(*bucket)+1)
	maps.Copy(byName, *bucket)
	delete(byName, string(name))
	if known == nil && next.count >= maxLayouts {
		for victim := range byName {
			delete(byName, victim)
			break
		}
	}
	if l != nil {
		byName[string(name)] = newBelief(l)
	}
	next.count, *bucket = next.count+len(byName)-len(*bucket), byName
	if next.count == 0 {
		lc.newest.Store(nil)
		return
	}
	lc.newest.Store(&next)
}

// layoutOf returns the layout by which a handler routes a command on name, or nil for an ordinary key.
func (c *conn) layoutOf(name []byte) *partition.Layout { return c.routes.view.LayoutOf(name) }

const (
	textChanging = "TRYAGAIN The partitioned stream is being changed. The command was not done."
	errChanging  = fanout.Refusal(textChanging)
)

// relearn asks the root for the layout of name, and caches the answer. The layout is nil if name is no partitioned stream.
// While a change keeps the stream closed, relearn waits, but not beyond the retry timeout or end, which is the end of the
// request's BLOCK time, or forever. It runs in the writer.
func (q *request) relearn(name []byte, end int64) (*partition.Layout, error) {
	r := q.c.r
	until := r.now() + int64(r.lim.Patience)
	for try := 1; ; try++ {
		l, err := askLayout(requestCluster{q, end}, name)
		switch {
		case err == nil:
			r.layouts.learn(name, l)
			return l, nil
		case redirectIn(err) == nil:
			return nil, errorOf(call.Read, err)
		case r.now() >= min(until, q.graced(end)):
			return nil, errChanging
		case !q.c.pipe.sleep(changePause(try), nil):
			return nil, errGone
		}
	}
}

// askLayout asks the root once for the layout of name, which is nil if name is no partitioned stream. The error may be a redirect.
func askLayout(c fanout.Cluster, name []byte) (*partition.Layout, error) {
	v, err := fanout.Ask(c, name, call.Read, op.XLayout(name))
	if err != nil {
		return nil, err
	}
	return layoutIn(v)
}

// layoutIn decodes a reply of _XLAYOUT.
func layoutIn(v resp.Value) (*partition.Layout, error) {
	if v.IsNull() {
		return nil, nil
	}
	if len(v.Elems) > 0 {
		if l, err := partition.DecodeLayout(v.Elems[0].Str); err == nil && l.Len() > 0 {
			return l, nil
		}
	}
	return nil, fanout.ErrShape
}

// changePause returns the pause after a number of tries that have met a change: from 1 ms, doubling up to 32 ms.
func changePause(tries int) time.Duration {
	if tries == 0 {
		return 0
	}
	return time.Millisecond << min(tries-1, 5)
}
