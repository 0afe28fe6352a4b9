package books

import (
	"fmt"
	"slices"
	"time"
)

// generator takes the random steps of a producer, of the workers and of an operator, and books them in the ledger.
type generator struct {
	dice
	scenario
	ledger  *ledger
	audit   *audit
	network *network
	log     *history
	// The workers use one node, and all others the second. So each router meets changes that it has not made.
	workerClient, client *client

	workers []*worker
	actions []func() // each as often as its weight
}

func newGenerator(d dice, s scenario, c *cluster, log *history) *generator {
	g := &generator{
		dice: d, scenario: s, ledger: newLedger(s, log), network: c.network, log: log,
		workerClient: newClient(c, 0, log), client: newClient(c, 1, log),
	}
	g.audit = &audit{ledger: g.ledger, client: newClient(c, 1, log), threats: make(map[*entry]causes)}
	for _, group := range g.ledger.groups {
		g.workers = append(g.workers, &worker{name: "ann", group: group}, &worker{name: "bob", group: group})
	}
	groups := len(s.groups)
	for _, a := range []struct {
		weight int
		used   bool
		do     func()
	}{
		{12, true, g.produce},
		{10 * groups, true, func() { g.read(g.anyWorker()) }},
		{3 * groups, true, g.readBlocked},
		{10 * groups, true, g.finish},
		{groups, true, g.recover},
		{8, true, g.wait},
		{4, s.trims, g.trim},
		{6, s.carefulTrims, g.trimCarefully},
		{2, s.retention, g.setRetention},
		{2, s.reshapes, g.reshape},
		{2, s.moves, g.move},
		{2, s.replays, g.replay},
		{1, s.replays, g.changeFilter},
		{2, s.failovers, g.changeLeader},
	} {
		if a.used {
			g.actions = append(g.actions, slices.Repeat([]func(){a.do}, a.weight)...)
		}
	}
	return g
}

func (g *generator) setUp() {
	if g.partitions > 0 {
		g.client.do("XPART CREATE %s %d BY k", streamName, g.partitions)
	}
	for _, o := range g.groups {
		g.client.do("XGROUP CREATE %s %s 0 MKSTREAM %s %s", streamName, o.name, o.order, o.limits)
		if o.retries() {
			g.configure(o.name, "ACK-TIMEOUT %v BACKOFF %s", o.ackTimeout, o.backoff)
		}
		if o.maxDeliveries > 0 {
			g.configure(o.name, "MAX-DELIVERIES %d", o.maxDeliveries)
		}
		if o.deadLetters {
			g.configure(o.name, "DEAD-LETTER %s", lettersName)
		}
		if o.filters {
			g.configure(o.name, "FILTER %s", failingFilter)
		}
	}
	g.client.do("XCFGSET %s IDMP-DURATION 5", streamName) // an origin stays for so many seconds at least
	if g.compaction {
		g.client.do("XCFGSET %s COMPACT k", streamName)
	}
}

func (g *generator) configure(group, format string, args ...any) {
	g.client.do("XGROUP CFGSET %s %s %s", streamName, group, fmt.Sprintf(format, args...))
}

// step takes one action. A leader may die in the middle of it.
func (g *generator) step() {
	if g.failovers && g.oneIn(6) {
		nth := pick(g.dice, 1, 1, 2, 3, 5)
		g.log.note("the leader dies before reply %d of this step, if there are so many", nth)
		g.ledger.mayLoseReply = true
		g.network.loseReply(nth)
		defer g.network.loseReply(0)
	}
	pick(g.dice, g.actions...)()
}

func (g *generator) wait() {
	d := pick(g.dice, g.millis(1, 100), g.millis(1, 100), g.millis(100, 700), g.millis(700, 2500))
	g.log.note("%v pass", d)
	time.Sleep(d)
}

func (g *generator) changeLeader() {
	id := uint32(g.between(1, shardCount))
	g.log.note("shard %d changes its leader", id)
	g.network.changeLeader(id)
}

const maxDelay = 3 * time.Second

func (g *generator) produce() {
	for range pick(g.dice, 1, 2, 4, 12) {
		g.add("")
	}
}

// add adds an entry. It has an idempotent ID, so that the client may repeat it after a lost reply.
func (g *generator) add(options string) {
	e := &entry{
		key:     fmt.Sprint("k", min(g.IntN(g.keys), g.IntN(g.keys))), // some keys are busier than others
		verdict: pick(g.dice, matches, matches, matches, matches, matches, differs, lacksField, fails),
		due:     time.Now(),
	}
	if options == "" && g.delays && g.oneIn(4) {
		delay := g.millis(50, int(maxDelay.Milliseconds()))
		e.due = e.due.Add(delay)
		options += fmt.Sprintf(" DELAY %dms", delay.Milliseconds())
	}
	if g.deadlines && g.oneIn(4) {
		life := g.millis(50, 3000)
		e.expires = e.due.Add(life).Truncate(time.Millisecond)
		options += fmt.Sprintf(" PX %d", life.Milliseconds())
	}
	g.ledger.open(e)
	reply := g.client.do("XADD %s IDMP producer %d %s * n %d k %s %s", streamName, e.n, options, e.n, e.key, e.verdict.field())
	if isTicket := reply.Str[0] == '@'; !isTicket {
		g.ledger.identify(e, parseID(reply))
	}
}

// drainTime is far more than the groups need to deliver all that a run can leave behind.
const drainTime = 2 * time.Minute

// drain lets the workers finish everything. First the operator ends the retention, and does what the manual says about entries
// that stay pending: the filter is mended, and spent entries get a stream of letters. Only workers without retries claim.
func (g *generator) drain() {
	g.client.do("XCFGSET %s TRIM-MAXLEN OFF TRIM-MAXAGE OFF TRIM-MAXBYTES OFF", streamName)
	g.ledger.policy = nil
	for _, o := range g.groups {
		if o.filters {
			g.configure(o.name, "FILTER %s", mendedFilter)
		}
		if o.retries() && !o.deadLetters {
			g.configure(o.name, "DEAD-LETTER %s", lettersName)
		}
	}
	time.Sleep(maxDelay + time.Second) // until all delayed entries are added
	for end := time.Now().Add(drainTime); time.Now().Before(end); {
		g.audit.check()
		if _, e := g.audit.firstOwed(); e == nil {
			return
		}
		for _, w := range g.workers {
			g.workOff(w)
		}
		time.Sleep(200 * time.Millisecond)
	}
}
