package replay

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/resp"
	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
)

// The groups of every stream.
const (
	groupA = "g"
	groupB = "h"
	queue  = "q" // it has a retry policy and a filter
)

// Setup returns the commands that create a stream for a Player.
func Setup(stream string) [][]string {
	return [][]string{
		{"XGROUP", "CREATE", stream, groupA, "0", "MKSTREAM"},
		{"XGROUP", "CREATE", stream, groupB, "0", "MKSTREAM"},
		{"XCFGSET", stream, "IDMP-DURATION", "86400", "IDMP-MAXSIZE", "10000", "COMPACT", "k"},
		{"XGROUP", "CREATE", companion(stream, dead), groupA, "0", "MKSTREAM"},
		{"XGROUP", "CREATE", stream, queue, "0", "MKSTREAM"},
		{"XGROUP", "CFGSET", stream, queue, "ACK-TIMEOUT", "300ms", "BACKOFF", "200", "MAX-DELIVERIES", "2", "DEAD-LETTER", companion(stream, dead), "FILTER", knownFilter},
		{"XGROUP", "CREATE", companion(stream, workQueue), groupA, "0", "MKSTREAM"},
		{"XCFGSET", companion(stream, workQueue), "TRIM-MAXLEN", "0", "TRIM-REFS", "ACKED"},
		{"XGROUP", "CREATE", companion(stream, recent), groupA, "0", "MKSTREAM"},
		{"XCFGSET", companion(stream, recent), "TRIM-MAXLEN", "4", "TRIM-MAXAGE", "3000"},
		{"XGROUP", "CREATE", companion(stream, small), groupA, "0", "MKSTREAM"},
		{"XCFGSET", companion(stream, small), "TRIM-MAXBYTES", "1024"},
		{"XGROUP", "CREATE", companion(stream, old), groupA, "0", "MKSTREAM"},
	}
}

// SetupTiered returns the commands that follow Setup if the cluster has a bucket.
func SetupTiered(stream string) [][]string {
	return [][]string{{"XCFGSET", companion(stream, old), "LOCAL-MAXAGE", "2000"}}
}

// The companions of a stream are further streams in its slot.
const (
	dead      = "dead"   // its dead letters
	workQueue = "work"   // entries go once they are acknowledged
	recent    = "recent" // entries go by number and by age
	small     = "small"  // entries go by bytes
	old       = "old"    // entries move to the bucket, after SetupTiered
)

func companion(stream, kind string) string {
	if strings.Contains(stream, "{") {
		return stream + ":" + kind
	}
	return "{" + stream + "}:" + kind
}

// Companions returns the names of the other streams that Setup creates for a stream.
func Companions(stream string) []string {
	return []string{companion(stream, dead), companion(stream, workQueue), companion(stream, recent), companion(stream, small), companion(stream, old)}
}

// manyEntries is more than the number of entries that a stream ever holds.
const manyEntries = 1000

// largeReply is more than the bytes of any reply.
const largeReply = 1 << 20

// Player draws random operations for one client. One goroutine uses it.
type Player struct {
	History *History
	Streams []string
	Rand    *rand.Rand
	Block   time.Duration // BLOCK time of the blocking calls
	Tiered  bool          // the streams had SetupTiered

	session uint64          // 0: the next operation begins a new session
	n       int             // operations so far
	seen    map[string][]ID // by stream: the last IDs in replies
	working map[string][]ID // by stream: the entries that its work queue had at the last look
	insist  *insistence     // the XADD to repeat, because its outcome is not a reply; nil: none
	ticket  string          // the last one in a reply
	got     delivery        // the last entry of the last XREADGROUP
}

// insistence is an XADD with an idempotency token.
type insistence struct{ stream, producer, id string }

// delivery is an entry that was delivered to the Player.
type delivery struct{ stream, group, id string }

// maxSeen bounds the remembered IDs of each stream.
const maxSeen = 40

// Next returns the next operation. The caller performs it and passes it to Ended.
func (p *Player) Next() Op {
	if p.session == 0 {
		p.session = p.History.Session()
		if p.seen == nil {
			p.seen, p.working = map[string][]ID{}, map[string][]ID{}
		}
	}
	p.n++
	st := p.Streams[p.Rand.IntN(len(p.Streams))]
	if p.insist != nil {
		st = p.insist.stream
	}
	op := Op{Session: p.session, Stream: st}
	one := func(words ...string) { op.Commands = [][]string{words} }
	g, me := groupA, consumerName(p.session)
	if p.Rand.IntN(4) == 0 {
		g = groupB
	}
	switch k := p.Rand.IntN(150); {
	case p.Tiered && p.insist == nil && p.n%tieredEvery == 0:
		op.Reads = k%2 == 0
		one(p.aging(st, op.Reads)...)
	case k < 26 || p.insist != nil:
		one(p.add(st)...)
	case k >= 125:
		op.Commands = p.retaining(st)
	case k >= 120:
		op.Blocks = true
		one("XREADGROUP", "GROUP", queue, me, "COUNT", strconv.Itoa(manyEntries+p.n), "BLOCK", strconv.FormatInt(p.Block.Milliseconds(), 10), "STREAMS", st, ">")
	case k >= 100:
		op.Commands = [][]string{p.add(st), p.queueing(st), p.queueing(st)}
	case k < 32:
		op.Commands = p.transaction(st, g)
	case k < 50:
		words, blocks := p.read(st, g)
		op.Blocks = blocks
		one(words...)
	case k < 54 && p.got.stream == st:
		one("XACKADD", st, p.got.group, me, "IDS", "1", p.got.id, "ADD", st, "*", "FIELDS", "1", "p", payload(p.session, p.n))
	case k < 58:
		one(append([]string{"XACK", st, g}, p.tagged(st)...)...)
	case k < 62:
		ids := p.tagged(st)
		one(append([]string{"XNACK", st, g, p.pick("SILENT", "FAIL"), "IDS", strconv.Itoa(len(ids))}, ids...)...)
	case k < 67:
		words := append([]string{"XCLAIM", st, g, me, p.pick("0", "30", "300")}, p.ids(st)...)
		if p.Rand.IntN(3) == 0 {
			words = append(words, "RETRYCOUNT", strconv.Itoa(p.Rand.IntN(9)))
		}
		one(p.maybe(words, "JUSTID")...)
	case k < 71:
		words := []string{"XAUTOCLAIM", st, g, me, p.pick("0", "30", "300"), p.pick("0", p.id(st)), "COUNT", p.count()}
		one(p.maybe(words, "JUSTID")...)
	case k < 73:
		one(append([]string{"XDEL", st}, p.tagged(st)...)...)
	case k < 75:
		ids := p.tagged(st)
		one(append([]string{"XDELEX", st, p.pick("KEEPREF", "DELREF", "ACKED"), "IDS", strconv.Itoa(len(ids))}, ids...)...)
	case k < 78:
		ids := p.tagged(st)
		one(append([]string{"XACKDEL", st, g, p.pick("KEEPREF", "DELREF", "ACKED"), "IDS", strconv.Itoa(len(ids))}, ids...)...)
	case k < 79:
		one("XGROUP", "DELCONSUMER", st, g, me)
	default:
		op.Reads = true
		one(p.look(st, g)...)
	}
	return op
}

// Ended records the last operation of Next with its outcome. After an unknown write the
// client goes on in a new session.
func (p *Player) Ended(op Op) {
	p.History.Add(op)
	p.insist = nil
	if w := op.Commands[0]; len(op.Commands) == 1 && w[0] == "XADD" && w[2] == "IDMP" && op.Outcome != client.Replied {
		p.insist = &insistence{op.Stream, w[3], w[4]}
	}
	switch op.Outcome {
	case client.Unknown:
		if !op.Reads {
			p.session = 0
		}
	case client.Replied:
		if key := op.Commands[0][1]; slices.Contains(Companions(op.Stream), key) {
			p.rememberWork(op)
			return
		}
		p.remember(op.Stream, op.Reply)
		if w, seen := op.Commands[0], p.seen[op.Stream]; w[0] == "XREADGROUP" && len(op.Reply.Elems) > 0 && len(seen) > 0 {
			p.got = delivery{op.Stream, w[2], seen[len(seen)-1].String()}
		}
	}
}

// rememberWork notes the entries of a work queue in the reply to an operation of retaining.
func (p *Player) rememberWork(op Op) {
	if op.Commands[0][1] != companion(op.Stream, workQueue) {
		return
	}
	p.working[op.Stream] = nil
	for _, e := range op.Reply.Elems[len(op.Reply.Elems)-1].Elems {
		p.working[op.Stream] = append(p.working[op.Stream], parseID(string(e.Elems[0].Str), 0))
	}
}

// remember collects the IDs in a reply.
func (p *Player) remember(st string, v resp.Value) {
	if id, ok := check.ParseID(string(v.Str)); ok && id.MS > 0 {
		p.seen[st] = append(p.seen[st], id)
		if n := len(p.seen[st]); n > maxSeen {
			p.seen[st] = p.seen[st][n-maxSeen:]
		}
	}
	if len(v.Str) > 0 && v.Str[0] == '@' {
		p.ticket = string(v.Str)
	}
	for _, e := range v.Elems {
		p.remember(st, e)
	}
}

func (p *Player) pick(words ...string) string { return words[p.Rand.IntN(len(words))] }
func (p *Player) count() string               { return strconv.Itoa(1 + p.Rand.IntN(6)) }

// maybe appends a word half of the times.
func (p *Player) maybe(words []string, more string) []string {
	if p.Rand.IntN(2) == 0 {
		return words
	}
	return append(words, more)
}

// id returns an ID from an earlier reply, or one of no entry.
func (p *Player) id(st string) string {
	if n := len(p.seen[st]); n > 0 {
		return p.seen[st][p.Rand.IntN(n)].String()
	}
	return "7-7"
}

func (p *Player) ids(st string) []string {
	var ids []string
	for range 1 + p.Rand.IntN(4) {
		ids = append(ids, p.id(st))
	}
	return ids
}

// tagged returns some IDs, of which the last one names the session.
func (p *Player) tagged(st string) []string { return append(p.ids(st), nobodysID(p.session)) }

// add returns an XADD. It may trim, carry an idempotency token, be delayed, end, or replace another entry.
func (p *Player) add(st string) []string {
	words := []string{"XADD", st}
	switch k := p.Rand.IntN(13); {
	case p.insist != nil:
		words = append(words, "IDMP", p.insist.producer, p.insist.id)
	case k < 3:
		words = append(words, "MAXLEN", "=", strconv.Itoa(20+p.Rand.IntN(40)))
	case k < 4:
		words = append(words, "MINID", "=", p.id(st))
	case k < 6:
		words = append(words, "IDMP", "producer-"+consumerName(p.session), strconv.Itoa(p.n))
	case k < 7:
		words = append(words, "IFLAST", p.id(st))
	case k < 9:
		words = append(words, p.pick("DELAY", "PX"), p.pick("50", "400", "1500"))
	case k < 10:
		return append(words, "*", "p", payload(p.session, p.n), "v", "", "k", p.count())
	}
	return append(words, "*", "p", payload(p.session, p.n), "v", p.pick("", "12", "-7", "a longer value, of words"))
}

// transaction returns the commands of a transaction, of which the first names the session.
func (p *Player) transaction(st, g string) [][]string {
	out := [][]string{p.add(st)}
	for range 1 + p.Rand.IntN(3) {
		switch p.Rand.IntN(8) {
		case 0:
			out = append(out, []string{"XTRIM", st, "MAXLEN", "=", strconv.Itoa(10 + p.Rand.IntN(40))})
		case 1:
			out = append(out, []string{"XTRIM", st, "MINID", "=", p.id(st)})
		case 2:
			out = append(out, []string{"XGROUP", "SETID", st, groupB, p.pick("$", "0", p.id(st))})
		case 3:
			out = append(out, []string{"XPENDING", st, g, "-", "+", "20"})
		case 4:
			out = append(out, []string{"XINFO", "CONSUMERS", st, g})
		case 5:
			out = append(out, []string{"XINFO", "GROUPS", st})
		case 6:
			out = append(out, []string{"XFENCE", st}, []string{"XADD", st, "FENCE", p.pick("1", "2", "3"), "*", "p", payload(p.session, p.n)}, p.add(st))
			if p.Rand.IntN(4) > 0 {
				out = append(out, []string{"XFENCE", st, "OFF"})
			}
		default:
			out = append(out, []string{"XLEN", st})
		}
	}
	return out
}

// queueing returns a command about retries, dead letters or scheduled entries.
func (p *Player) queueing(st string) []string {
	me, ids := consumerName(p.session), p.ids(st)
	listed := append([]string{"IDS", strconv.Itoa(len(ids))}, ids...)
	all := [][]string{
		{"XREADGROUP", "GROUP", queue, me, "COUNT", p.count(), "STREAMS", st, ">"},
		{"XREADGROUP", "GROUP", queue, me, "COUNT", p.count(), "STREAMS", st, p.pick(">", "0")},
		append([]string{"XACK", st, queue}, ids...),
		append([]string{"XNACK", st, queue, p.pick("SILENT", "FAIL", "FATAL")}, listed...),
		slices.Concat([]string{"XNACK", st, queue, "FAIL"}, listed, []string{"DELAY", "700"}),
		slices.Concat([]string{"XCLAIM", st, queue, me, "0"}, ids, []string{"JUSTID"}),
		{"XGROUP", "DELCONSUMER", st, queue, me},
		{"XPENDING", st, queue, "RETRY", "-", "+", "10"},
		{"XREVRANGE", companion(st, dead), "+", "-", "COUNT", "10"},
		append(p.maybe([]string{"XREPLAY", companion(st, dead), st}, "READD"), listed...),
		{"XSCHED", "SET", st, repeating, "EVERY", "1000", "UNTIL", strconv.FormatUint(parseID(p.id(st), 0).MS+4000, 10), "*", "v", "tick"},
		{"XSCHED", "CANCEL", st, p.pick(repeating, p.ticket, p.ticket)},
		{"XSCHED", "LIST", st, "COUNT", "20"},
	}
	return all[p.Rand.IntN(len(all))]
}

// retaining returns a transaction that adds an entry to a stream with TRIM options, and ends with a look at all its entries.
// In a work queue it also reads some entries, and acknowledges two of three.
func (p *Player) retaining(st string) [][]string {
	key := companion(st, p.pick(workQueue, recent, small))
	out := [][]string{{"XADD", key, "*", "p", payload(p.session, p.n), "v", strings.Repeat("v", 300)}}
	if key == companion(st, workQueue) {
		ack := []string{"XACK", key, groupA, nobodysID(p.session)}
		for _, id := range p.working[st] {
			if p.Rand.IntN(3) > 0 {
				ack = append(ack, id.String())
			}
		}
		out = append(out, []string{"XREADGROUP", "GROUP", groupA, consumerName(p.session), "COUNT", p.count(), "STREAMS", key, ">"}, ack)
	}
	return append(out, []string{"XRANGE", key, "-", "+"})
}

// tieredEvery is the number of operations of which one concerns a tiered stream.
const tieredEvery = 8

// aging returns an XADD to a tiered stream, or a read from the time of a known entry on. It returns no write that needs
// cold entries, because the log does not show which of its attempts were undone.
func (p *Player) aging(st string, read bool) []string {
	key := companion(st, old)
	switch {
	case !read:
		return []string{"XADD", key, "*", "p", payload(p.session, p.n)}
	case p.Rand.IntN(2) == 0:
		return []string{"XREVRANGE", key, p.id(st), "-", "COUNT", "40"}
	}
	return []string{"XRANGE", key, p.pick("-", p.id(st)), "+", "COUNT", "40"}
}

// read returns an XREADGROUP, and whether it blocks.
func (p *Player) read(st, g string) (words []string, blocks bool) {
	words = []string{"XREADGROUP", "GROUP", g, consumerName(p.session), "COUNT", p.count()}
	after := ">"
	switch p.Rand.IntN(12) {
	case 0, 1:
		words[5] = strconv.Itoa(manyEntries + p.n) // makes the words unique: see Op.Blocks
		words = append(words, "BLOCK", strconv.FormatInt(p.Block.Milliseconds(), 10))
		blocks = true
	case 2, 3:
		words = append(words, "CLAIM", p.pick("0", "30", "300"))
	case 4:
		words = append(words, "NOACK")
	case 5, 6:
		after = p.pick("0", p.id(st))
		words = append(words, "MAXSIZE", strconv.Itoa(largeReply+p.n)) // as above
		blocks = true
	}
	return append(words, "STREAMS", st, after), blocks
}

// look returns a read-only command.
func (p *Player) look(st, g string) []string {
	switch p.Rand.IntN(9) {
	case 0, 1:
		return []string{"XRANGE", st, p.pick("-", "("+p.id(st), p.id(st)), "+", "COUNT", p.count()}
	case 2, 3:
		return []string{"XREVRANGE", st, "+", p.pick("-", p.id(st)), "COUNT", p.count()}
	case 4:
		return []string{"XLEN", st}
	case 5:
		return []string{"XPENDING", st, g}
	case 6:
		return []string{"XPENDING", st, g, p.pick("-", "("+p.id(st)), "+", "10"}
	case 7:
		return []string{"XINFO", p.pick("STREAM", "GROUPS"), st}
	default:
		return []string{"XINFO", "CONSUMERS", st, g}
	}
}
