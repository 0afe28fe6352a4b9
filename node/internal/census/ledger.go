package census

import (
	"maps"
	"slices"
	"time"

	"millrace/admin"
	"millrace/internal/format/changes"
	"millrace/stream/protocol"
)

const (
	// sampleStep is the time between two samples of the rates and trends. It spans two counts, which may come a little early.
	sampleStep = 2*interval - time.Second
	// rowBytes is about the memory of a row and its place in two maps, without names and trend.
	rowBytes = 320
	// maxName bounds the names of a listed row, in bytes. One client with longer ones must not make lists slow or large for all.
	maxName = 1024
	// maxUnread bounds the streams that wait for a read. Beyond it, the counter starts anew.
	maxUnread = 1 << 17
)

// ledger holds the rows of one shard between its tables. It reads nothing itself. One counter owns it.
type ledger struct {
	shard                   uint32
	streams                 map[admin.Text]*streamRow
	queues                  map[admin.Text]*queueRow
	roots                   map[admin.Text]struct{} // of the rows with a layout
	limited                 map[admin.Text]struct{} // of the rows with a group that a limit holds
	senders                 map[admin.Text]int      // for each stream of dead letters, the groups that use it; they are in its slot
	streamBytes, queueBytes int

	unread     map[admin.Text]struct{} // streams whose groups have to be read
	touched    map[admin.Text]struct{} // streams that have changed, and to which groups send dead letters
	agesUnread bool                    // false if no queueRow is unread

	mirrors []protocol.Mirror

	leases                  map[admin.Text]int64       // nil if unknown
	workers, sampledWorkers map[string]changes.Workers // now, and at the last sample

	// Once rows were dropped for lack of memory, the rows of that kind no longer add up to the totals. Those come from
	// the last walk then, and from the keys that have come or gone since.
	streamsDropped, queuesDropped bool
	walked                        Totals
	streamsChanged, queuesGone    bool // since the last walk began
	drops                         int  // times that rows were dropped

	last    *Table // nil before the first
	changed bool   // whether the rows differ from those of last
	sampled time.Time
}

func newLedger(shard uint32) *ledger {
	return &ledger{
		shard: shard, streams: map[admin.Text]*streamRow{}, queues: map[admin.Text]*queueRow{}, senders: map[admin.Text]int{},
		roots: map[admin.Text]struct{}{}, unread: map[admin.Text]struct{}{}, touched: map[admin.Text]struct{}{},
		limited: map[admin.Text]struct{}{},
	}
}

// size returns about the number of rows.
func (l *ledger) size() int { return (l.streamBytes + l.queueBytes) / rowBytes }

func isQueue(k *changes.Key) bool { return k.Kind == changes.List || k.Kind == changes.SortedSet }

// needsRead reports whether the metadata of a stream tell too little for its row.
func needsRead(k *changes.Key) bool { return k.Groups > 0 || k.Kind == changes.Root }

// change takes the newest figures of a key that has changed. The key may have had another type before.
func (l *ledger) change(name admin.Text, k *changes.Key) {
	l.walked.addChange(k)
	if l.senders[name] > 0 {
		l.touched[name] = struct{}{}
	}
	if isQueue(k) {
		l.dropStream(name)
		l.changeQueue(name, k)
		return
	}
	l.dropQueue(name)
	l.streamsChanged = true
	switch {
	case k.Gone:
		l.dropStream(name)
	case needsRead(k):
		l.unread[name] = struct{}{}
	default:
		l.putStream(newStreamRow(name, k))
	}
}

func (l *ledger) changeQueue(name admin.Text, k *changes.Key) {
	q, old := newQueueRow(name, k), l.queues[name]
	l.queuesGone = l.queuesGone || k.Gone
	switch {
	case old != nil:
		q.continueFrom(old, k.Flow)
	case l.last != nil && k.Was != k.Kind:
		q.continueFrom(&queueRow{in: meter{based: true}, out: meter{based: true}}, k.Flow)
	}
	if k.Gone && k.Expires {
		l.dropQueue(name)
		return
	}
	l.putQueue(q)
}

// discover takes a key of a walk. It adds the key to sums, unless it reports that the key has to be read first. It leaves an
// existing row alone, because the feed keeps that up to date.
func (l *ledger) discover(name admin.Text, k *changes.Key, sums *Totals) (unread bool) {
	switch {
	case isQueue(k):
		sums.Queues++
		if l.queues[name] == nil {
			l.putQueue(newQueueRow(name, k))
		}
	case l.streams[name] != nil:
		sums.addStream(l.streams[name])
	case needsRead(k):
		return true
	default:
		s := newStreamRow(name, k)
		sums.addStream(s)
		l.putStream(s)
	}
	return false
}

// markSenders marks the streams as unread whose groups send dead letters to a stream that has changed, because their rows have its length.
func (l *ledger) markSenders() {
	if len(l.touched) == 0 {
		return
	}
	touched := func(name admin.Text) bool {
		_, ok := l.touched[name]
		return ok
	}
	for name, s := range l.streams {
		if slices.ContainsFunc(s.deadStreams(), touched) {
			l.unread[name] = struct{}{}
		}
	}
	clear(l.touched)
}

// putStream replaces the row of a stream with s, which continues its rates and trends.
func (l *ledger) putStream(s *streamRow) {
	s.continueFrom(l.streams[s.Name], l.last != nil && !l.streamsDropped)
	l.dropStream(s.Name)
	l.streams[s.Name], l.streamBytes, l.changed = s, l.streamBytes+s.bytes(), true
	if s.isLimited() {
		l.limited[s.Name] = struct{}{}
	}
	if s.layout != nil {
		l.roots[s.Name] = struct{}{}
	}
	for _, dead := range s.deadStreams() {
		l.senders[dead]++
	}
}

func (l *ledger) dropStream(name admin.Text) {
	delete(l.unread, name)
	s := l.streams[name]
	if s == nil {
		return
	}
	delete(l.streams, name)
	delete(l.roots, name)
	delete(l.limited, name)
	l.streamBytes, l.changed = l.streamBytes-s.bytes(), true
	for _, dead := range s.deadStreams() {
		l.senders[dead]--
		if l.senders[dead] == 0 {
			delete(l.senders, dead)
		}
	}
}

func (l *ledger) putQueue(q *queueRow) {
	if old := l.queues[q.key]; old != nil {
		l.queueBytes -= old.bytes()
	}
	l.queues[q.key], l.queueBytes, l.changed = q, l.queueBytes+q.bytes(), true
	l.agesUnread = l.agesUnread || q.unread
}

func (l *ledger) dropQueue(name admin.Text) {
	if q := l.queues[name]; q != nil {
		delete(l.queues, name)
		l.queueBytes, l.changed = l.queueBytes-q.bytes(), true
	}
}

// fit drops the quietest rows of the kind that takes more memory, until all have at most so many bytes.
func (l *ledger) fit(bytes int) {
	for l.streamBytes+l.queueBytes > bytes {
		l.drops++
		if l.queueBytes > l.streamBytes {
			l.queuesDropped = true
			dropQuarter(l.queues, compareQueues, l.dropQueue)
			continue
		}
		l.streamsDropped = true
		dropQuarter(l.streams, compareStreams, func(name admin.Text) {
			_, unread := l.unread[name]
			l.dropStream(name)
			if unread {
				l.unread[name] = struct{}{}
			}
		})
	}
}

// needsWalk reports whether the totals may be wrong, or there may be room for dropped rows again.
func (l *ledger) needsWalk() bool {
	return l.streamsDropped && l.streamsChanged || l.queuesDropped && l.queuesGone
}

// noteWalk takes the sums of a walk that has ended. whole says that no row was dropped meanwhile, so that all keys have one again.
func (l *ledger) noteWalk(sums Totals, whole bool) {
	l.walked, l.changed = sums, true
	if whole {
		l.streamsDropped, l.queuesDropped = false, false
	}
}

// dropQuarter drops about the least quarter of some rows, and at least one. It finds their bound in a sample, which the
// order of a map makes random.
func dropQuarter[R any](rows map[admin.Text]*R, compare func(x, y *R) int, drop func(admin.Text)) {
	const sampled = 256
	var sample []*R
	for _, row := range rows {
		sample = append(sample, row)
		if len(sample) == sampled {
			break
		}
	}
	slices.SortFunc(sample, compare)
	bound, left := sample[len(sample)/4], len(rows)/4+1
	for name, row := range rows {
		if left > 0 && compare(row, bound) <= 0 {
			drop(name)
			left--
		}
	}
}

// sample moves the rates and trends on.
func (l *ledger) sample(now time.Time) {
	seconds := now.Sub(l.sampled).Seconds()
	l.sampled = now
	for name, s := range l.streams {
		if s.moves() {
			next := s.sample(seconds)
			l.streams[name], l.streamBytes, l.changed = next, l.streamBytes+next.bytes()-s.bytes(), true
		}
	}
	l.sampleQueues(now, seconds)
}

// publish returns the table of a count that began at a time. It shares the rows of the last one if none has changed.
func (l *ledger) publish(began time.Time, names int64) *Table {
	if began.Sub(l.sampled) >= sampleStep {
		l.sample(began)
	}
	t := &Table{shard: l.shard}
	if l.changed || l.last == nil {
		t.streams, t.queues, t.senders = maps.Clone(l.streams), maps.Clone(l.queues), maps.Clone(l.senders)
		t.sumRows(began)
	} else {
		*t = *l.last
		t.OldestPendingMS = aged(t.OldestPendingMS, t.At.Round(0), began)
	}
	t.At, t.SummedAt, t.Names, t.leases, t.workers = began, began, names, l.leases, l.workers
	t.mirrors = l.mirrors
	if l.queuesDropped {
		t.Queues = l.walked.Queues
	}
	if w := &l.walked; l.streamsDropped {
		t.Streams, t.Groups, t.Entries, t.Pending, t.Cold = w.Streams, max(w.Groups, t.rows.groups), max(w.Entries, 0), w.Pending, w.Cold
		t.SummedAt = w.SummedAt
	}
	l.walked = t.Totals // if rows are dropped later, the sums go on from here
	l.last, l.changed = t, false
	return t
}
