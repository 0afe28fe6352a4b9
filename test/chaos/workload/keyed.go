package workload

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	// keyField is the field of an entry's key.
	keyField = "k"
	// ledgerCount is the number of ordinary streams that only transactions add to.
	ledgerCount = 3
	// keyedIdmpSeconds outlasts a clock that jumps by an hour.
	keyedIdmpSeconds = "86400"
	// lagTime is how long groups rest before a SCALE, and again after it.
	lagTime = 700 * time.Millisecond
)

// laterPartitions are the numbers of partitions that an era converts to, and then scales to.
var laterPartitions = []int{2, 4, 12}

// keyedLoad is the part of an era that package keyed checks.
type keyedLoad struct {
	*Era
	model *keyed.Model

	orders  *keyed.Stream   // ordinary at first, and then partitioned
	jobs    *keyed.Stream   // ordinary
	ledgers []*keyed.Stream // in different shards

	billing *team // ordered, on orders
	audit   *team // plain, on orders
	workers *team // ordered, on jobs; acknowledges in transactions

	events *eventLoad
}

// team is a group and the habits of its workers.
type team struct {
	*keyed.Group
	size    int
	retries bool          // the group has a retry policy; otherwise its workers claim
	ledger  *keyed.Stream // gets a receipt with each XACK; nil: none
	resting atomic.Bool   // the workers do not read, so that the group lags
}

func (k *keyedLoad) teams() []*team { return []*team{k.billing, k.audit, k.workers} }

func (k *keyedLoad) streams() []*keyed.Stream {
	return append([]*keyed.Stream{k.orders, k.jobs}, k.ledgers...)
}

// newKeyedLoad creates the streams and groups of an era. The two ordered groups take turns in having a retry policy.
func (e *Era) newKeyedLoad(ctx context.Context) (*keyedLoad, error) {
	k := &keyedLoad{Era: e, model: keyed.New(e.env.Book.Problems, &e.verdicts.Keyed)}
	named := func(kind string, i int) *keyed.Stream {
		shard := e.env.Slots[(e.number+i)%len(e.env.Slots)]
		return k.model.NewStream(e.env.name(fmt.Sprintf("%s-%d-%d", kind, e.number, i), shard), 0)
	}
	k.orders, k.jobs = named("orders", 0), named("jobs", 0)
	for i := range ledgerCount {
		k.ledgers = append(k.ledgers, named("ledger", i+1))
	}
	k.billing = &team{Group: k.orders.NewGroup("billing", true), size: 3, retries: e.number%2 == 1}
	k.audit = &team{Group: k.orders.NewGroup("audit", false), size: 1}
	k.workers = &team{Group: k.jobs.NewGroup("workers", true), size: 2, retries: e.number%2 == 0, ledger: k.ledgers[0]}

	s := e.env.session(7, e.number)
	defer s.drop()
	for _, words := range k.setup() {
		// An earlier attempt with an unknown outcome may have created the group.
		if r, err := e.ask(ctx, s, words...); err != nil && !r.refusedAs("BUSYGROUP") {
			return nil, err
		}
	}
	var err error
	k.events, err = e.newEventLoad(ctx)
	return k, err
}

// setup returns the commands that create the streams and groups.
func (k *keyedLoad) setup() [][]string {
	var commands [][]string
	for _, t := range k.teams() {
		create := []string{"XGROUP", "CREATE", t.Stream.Name, t.Name, "0", "MKSTREAM"}
		if t.Ordered {
			create = append(create, "ORDERED", keyField)
		}
		commands = append(commands, create)
		if t.retries {
			commands = append(commands, []string{"XGROUP", "CFGSET", t.Stream.Name, t.Name, "ACK-TIMEOUT", millis(abandonAfter)})
		}
	}
	for _, st := range []*keyed.Stream{k.orders, k.jobs} {
		commands = append(commands, []string{"XCFGSET", st.Name, "IDMP-DURATION", keyedIdmpSeconds, "IDMP-MAXSIZE", idmpTokens})
	}
	return commands
}

func millis(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

// run starts the clients with the functions of Era.run.
func (k *keyedLoad) run(writer, reader func(func(context.Context, uint64))) {
	for i, st := range []*keyed.Stream{k.orders, k.orders, k.jobs} {
		writer(func(ctx context.Context, id uint64) { k.produce(ctx, id, st, fmt.Sprint("p", i)) })
	}
	writer(k.transfer)
	writer(k.scale)
	k.events.run(writer)
	for _, block := range []bool{false, true} {
		reader(func(ctx context.Context, id uint64) { k.follow(ctx, id, block) })
	}
	for _, t := range k.teams() {
		for range t.size {
			reader(func(ctx context.Context, id uint64) { k.work(ctx, id, t) })
		}
	}
}

// scale converts and then scales the stream at even intervals of the era. The plain group lags at each change and the ordered one
// at the last, so that a new partition which does not wait for its parent delivers a key out of order.
func (k *keyedLoad) scale(ctx context.Context, id uint64) {
	s := k.env.session(id, int(id))
	defer s.drop()
	began, interval := time.Now(), k.load.Keyed/time.Duration(len(laterPartitions)+1)
	for i, n := range laterPartitions {
		sleep(ctx, time.Duration(i+1)*interval-lagTime-time.Since(began))
		k.audit.resting.Store(true)
		k.billing.resting.Store(i == len(laterPartitions)-1)
		sleep(ctx, lagTime)
		k.orders.Scaling(n)
		change := []string{"XPART", "SCALE", k.orders.Name, strconv.Itoa(n)}
		if i == 0 {
			change = []string{"XPART", "CONVERT", k.orders.Name, strconv.Itoa(n), "BY", keyField}
		}
		r, err := k.ask(ctx, s, change...)
		if r.isError() {
			k.env.Book.Add("reply", "%v", err)
		}
		if err != nil {
			return
		}
		k.orders.Scaled()
		sleep(ctx, lagTime)
		k.audit.resting.Store(false)
		k.billing.resting.Store(false)
	}
}

// The pauses and the COUNT of the cursors.
const (
	followEvery   = 100 * time.Millisecond
	blockedEvery  = 15 * time.Millisecond
	followCount   = 40
	followerBlock = 300 * time.Millisecond
)

// follow reads the partitioned stream with a cursor: either by XREAD BLOCK, close behind the writers, or by XRANGE and XREAD in turn.
func (k *keyedLoad) follow(ctx context.Context, id uint64, block bool) {
	s := k.env.session(id, int(id))
	defer s.drop()
	cursor, name, count := k.orders.NewCursor(), k.orders.Name, strconv.Itoa(followCount)
	for n := 0; ctx.Err() == nil; n++ {
		after := cursor.Begin().String()
		var r reply
		var ok bool
		switch {
		case block:
			r, ok = s.try(ctx, "XREAD", "COUNT", count, "BLOCK", millis(followerBlock), "STREAMS", name, after)
			// A call that blocks also ends with null if it has found no leader in time.
			r, ok = r.at(0).at(1), ok && r.len() > 0
		case n%2 == 0:
			r, ok = s.try(ctx, "XREAD", "COUNT", count, "STREAMS", name, after)
			r = r.at(0).at(1)
		default:
			r, ok = s.try(ctx, "XRANGE", name, "("+after, "+", "COUNT", count)
		}
		if ok {
			cursor.Read(r.keyedEntries(), r.len() < followCount)
		}
		switch {
		case r.len() == followCount: // it is behind
		case block:
			sleep(ctx, blockedEvery)
		default:
			sleep(ctx, followEvery)
			k.readGreatest(ctx, s, n)
		}
	}
}

// readGreatest asks for the last ID of the partitioned stream in two of five rounds.
func (k *keyedLoad) readGreatest(ctx context.Context, s *session, round int) {
	var id check.ID
	switch round % 5 {
	case 0:
		r, _ := s.try(ctx, "XREVRANGE", k.orders.Name, "+", "-", "COUNT", "1")
		id = r.at(0).at(0).id()
	case 2:
		r, _ := s.try(ctx, "XINFO", "STREAM", k.orders.Name)
		id = r.field("last-generated-id").id()
	}
	k.orders.Greatest(id)
}

// try sends a command once, and reports whether it has a reply that is no error. An error that tells a result is a violation.
func (s *session) try(ctx context.Context, words ...string) (reply, bool) {
	c := s.get(ctx)
	if c == nil {
		return reply{}, false
	}
	r, o, _ := s.do(c, words...)
	if o == client.Replied && !r.isError() {
		return r, true
	}
	if o == client.Replied {
		s.env.Book.Add("reply", "%q returned %q", words, r.text())
	}
	s.fail(ctx)
	return reply{}, false
}
