package census

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/format/changes"
	"millrace/internal/format/database"
	"millrace/internal/format/op"
	"millrace/resp"
)

// maxAges bounds the queues whose oldest element one count reads. The ages of other changed queues are unknown meanwhile.
const maxAges = 4000

// queueRow is a list or a sorted set. It never changes once a table has it.
type queueRow struct {
	key          admin.Text // its stored name
	depth        int64
	added, taken int64
	returned     int64 // waiting elements that came back from a lease, and so are in taken already
	removals     removals
	in, out      meter
	trend        []float32
	trendSeconds int

	oldest time.Time // since when its oldest element waits; zero if that is unknown
	used   time.Time // when it last changed, or a worker waited for it

	sorted, expires bool
	waited          bool // workers have waited for it
	unread          bool // oldest has to be read
}

func newQueueRow(name admin.Text, k *changes.Key) *queueRow {
	q := &queueRow{key: name, sorted: k.Kind == changes.SortedSet, expires: k.Expires, unread: !k.Gone, used: time.Now()}
	if !k.Gone {
		q.depth = int64(k.Length)
	}
	return q
}

// continueFrom counts the elements that have come and gone since the last row of q. Those that no push has brought, as
// after a RENAME, show in the depth.
// An element that returns from a lease is neither added nor taken a second time.
func (q *queueRow) continueFrom(old *queueRow, flow changes.Flow) {
	arrived := max(int64(flow.Arrived), q.depth-old.depth)
	taken := old.depth + arrived - q.depth
	q.removals = old.removals.with(flow.Removals, q.used)
	if !q.removals.areWork() {
		taken = max(taken-int64(flow.Removed), 0)
	}
	returned := old.returned + int64(flow.Returned)
	again := min(returned, taken)
	q.added, q.taken = old.added+max(arrived-int64(flow.Returned), 0), old.taken+taken-again
	q.returned = min(returned-again, q.depth)
	q.in, q.out, q.trend, q.trendSeconds, q.waited = old.in, old.out, old.trend, old.trendSeconds, old.waited
}

// Operators delete jobs with LREM and LTRIM, and some workers take them that way. But only workers keep doing it. So a
// series of these commands counts as taking once it has workRemovals of them, or has lasted for workSpan.
const (
	workRemovals = 10
	workSpan     = 5 * time.Minute
	// removalPause ends a series. After so long, the alert MillraceQueueStuck takes any worker for dead.
	removalPause = 15 * time.Minute
)

// removals is the last series of LREMs and LTRIMs on a list.
type removals struct{ count, firstMS, lastMS int64 }

// with returns the series after n more commands.
func (r removals) with(n uint32, now time.Time) removals {
	switch ms := now.UnixMilli(); {
	case n == 0:
		return r
	case ms-r.lastMS > removalPause.Milliseconds():
		return removals{int64(n), ms, ms}
	default:
		return removals{r.count + int64(n), r.firstMS, ms}
	}
}

func (r removals) areWork() bool {
	return r.count >= workRemovals || r.lastMS-r.firstMS >= workSpan.Milliseconds()
}

func (q *queueRow) listed() bool { return len(q.key) <= maxName }
func (q *queueRow) bytes() int   { return rowBytes + len(q.key) + 4*cap(q.trend) }

// trends reports whether the trend of q needs a point. A queue that has never changed needs no memory for one.
func (q *queueRow) trends() bool { return q.added+q.taken > 0 && trendMoves(q.trend, q.depth) }

// moves reports whether a sample would change q.
func (q *queueRow) moves() bool { return q.in.moves(q.added) || q.out.moves(q.taken) || q.trends() }

// sample returns a copy of q whose rates and trend have moved on by some seconds.
func (q *queueRow) sample(seconds float64) *queueRow {
	q = new(*q)
	q.in.sample(q.added, seconds)
	q.out.sample(q.taken, seconds)
	if q.trends() {
		q.trend, q.trendSeconds = withPoint(q.trend, q.depth, seconds)
	}
	return q
}

// lapsed reports whether q is an emptied queue that needs no row any more. A list that has carried one reply does not linger.
func (q *queueRow) lapsed(now time.Time) bool {
	once := max(q.added, q.taken) < 2 && !q.waited
	return q.depth == 0 && (once || now.Sub(q.used) > linger)
}

// compareQueues orders rows by their claim to memory and to reads, the weakest first.
func compareQueues(x, y *queueRow) int {
	return cmp.Or(cmp.Compare(x.rank(), y.rank()), cmp.Compare(x.depth+x.taken, y.depth+y.taken))
}

// rank is highest for a list without a deadline, because job queues are of that kind.
func (q *queueRow) rank() int {
	switch {
	case q.depth == 0 && !q.waited:
		return 0
	case q.expires:
		return 1
	case q.sorted:
		return 2
	}
	return 3
}

// sampleQueues moves the rates and trends of the queues on by some seconds, and drops the rows of those that are no longer in use.
func (l *ledger) sampleQueues(now time.Time, seconds float64) {
	l.addAwaited(now)
	for name, q := range l.queues {
		renew := l.workers[string(name)].Calls > 0 && (!q.waited || now.Sub(q.used) > linger/2)
		switch {
		case renew:
			q = q.sample(seconds)
			q.waited, q.used = true, now
			l.putQueue(q)
		case q.lapsed(now):
			l.dropQueue(name)
		case q.moves():
			l.putQueue(q.sample(seconds))
		}
	}
}

// celeryPriority stands between the name of a queue and a priority. Celery's workers wait for three such lists beside each
// queue, whether or not the application uses priorities.
const celeryPriority = "\x06\x16"

// addAwaited gives a row to each empty queue for which workers wait, so that a new leader shows an idle one too. They must
// have waited at the last sample as well, because a client that waits for a reply uses a new name each time.
func (l *ledger) addAwaited(now time.Time) {
	for key, w := range l.workers {
		name := admin.Text(key)
		lasting := l.sampledWorkers[key].Calls > 0 && !strings.Contains(key, celeryPriority)
		if lasting && l.queues[name] == nil && l.streams[name] == nil {
			l.putQueue(&queueRow{key: name, sorted: w.Sorted, used: now, in: meter{based: true}, out: meter{based: true}})
		}
	}
	l.sampledWorkers = l.workers
}

// queue returns the figures of q at the time of t.
func (t *Table) queue(q *queueRow) admin.Queue {
	out := admin.Queue{
		Name: q.key, Type: admin.ListQueue, Shard: t.shard, Depth: q.depth, Added: q.added, Taken: q.taken, InRate: q.in.perSecond(), OutRate: q.out.perSecond(),
		Waiting: int64(t.workers[string(q.key)].Calls), Leases: t.leases[q.key], Expires: q.expires, Trend: q.trend, TrendSeconds: q.trendSeconds,
	}
	if db := database.Of([]byte(q.key[:min(len(q.key), maxPrefix)])); db != 0 {
		out.DB, out.Name = int(db), q.key[db.PrefixLen():]
	}
	if q.sorted {
		out.Type = admin.SortedQueue
	}
	if t.leases == nil {
		out.Leases = admin.Unknown
	}
	switch {
	case q.depth == 0:
	case q.oldest.IsZero():
		out.OldestMS = admin.Unknown
	case q.sorted:
		out.OldestMS = max(t.At.Sub(q.oldest).Milliseconds(), 0)
	default:
		out.OldestMS = max(t.At.Sub(q.oldest).Milliseconds(), 1)
	}
	return out
}

// maxPrefix is above the length of the prefix of any database, and small enough for a copy on the stack.
const maxPrefix = 32

// readQueues reads the ages of the queues that have changed, their leases and their workers. It returns the number of the shard's keys.
func (k *counter) readQueues(ctx context.Context) (names int64, err error) {
	err = k.readEach(ctx, k.rows.unreadQueues(), op.CensusAges, func(name admin.Text, age resp.Value) error {
		q := new(*k.rows.queues[name])
		q.unread = false
		if !age.IsNull() {
			q.oldest = wallClock().Add(-time.Duration(age.Int) * time.Millisecond)
		}
		k.rows.putQueue(q)
		return nil
	})
	if err != nil {
		return 0, err
	}
	v, err := k.read(ctx, op.CensusLeases())
	if err != nil {
		return 0, err
	}
	k.rows.leases = parseLeases(v.Elems[1])
	if k.census.cfg.Waiting != nil {
		k.rows.workers = k.census.cfg.Waiting(k.shard)
	}
	return v.Elems[0].Int, nil
}

// unreadQueues returns up to maxAges queues whose age has to be read. If there are more, half of them are those with the
// greatest claim. The others are drawn at random, so that each gets its turn.
func (l *ledger) unreadQueues() (names []admin.Text) {
	if !l.agesUnread {
		return nil
	}
	var rows []*queueRow
	for _, q := range l.queues {
		if q.unread {
			rows = append(rows, q)
		}
	}
	l.agesUnread = len(rows) > 0
	if len(rows) > maxAges {
		slices.SortFunc(rows, func(x, y *queueRow) int { return compareQueues(y, x) })
		rest := rows[maxAges/2:]
		rand.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	}
	for _, q := range rows[:min(len(rows), maxAges)] {
		names = append(names, q.key)
	}
	return names
}
