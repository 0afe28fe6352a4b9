package state_test

import (
	"bytes"
	"flag"
	"fmt"
	"hash"
	"hash/fnv"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// Until an upgrade is finalized, replicas of release 438e5a5 and of this version apply the same records at level 2.
// testdata/level2/digests says what that release computes for random records. port.sed makes this file compile there, so
// after a change of the records, or for a run with more seeds, make the digests again from the root of the repository:
//
//	old=$(mktemp -d) && git archive 438e5a5 | tar -x -C $old
//	sed -f state/testdata/level2/port.sed state/level2_test.go > $old/stream/level2_test.go
//	go test -C $old ./stream -run TestLevel2 -level2-write 150 -level2-digests $PWD/state/testdata/level2/digests
//
// To find the cause of a difference, run TestLevel2/SEED with -level2-trace in both trees, and compare the outputs.
var (
	level2Digests = flag.String("level2-digests", "testdata/level2/digests", "file of the digests of TestLevel2")
	level2Write   = flag.Int("level2-write", 0, "write the digests of so many seeds; only for release 438e5a5")
	level2Trace   = flag.Bool("level2-trace", false, "print the calls, replies and stored records of TestLevel2")
)

// TestLevel2 compares the stored bytes, the replies and the costs of calls with those of the release. Costs count because
// they decide where a record ends and whether an EXEC is refused.
func TestLevel2(t *testing.T) {
	if *level2Write > 0 {
		writeLevel2(t)
	}
	digests, err := os.ReadFile(*level2Digests)
	if err != nil {
		t.Fatal(err)
	}
	for seed, want := range strings.Split(strings.TrimSpace(string(digests)), "\n") {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if got := runLevel2(t, seed, map[string]bool{}); got != want {
				t.Errorf("got %s, the release has %s", got, want)
			}
		})
	}
}

// writeLevel2 writes the digests. It fails unless each writing command has succeeded in some run.
func writeLevel2(t *testing.T) {
	var out bytes.Buffer
	done := map[string]bool{}
	for seed := range *level2Write {
		fmt.Fprintln(&out, runLevel2(t, seed, done))
	}
	for _, top := range state.Commands() {
		for _, c := range append([]*keyspace.Command{top}, top.Subs...) {
			if c.Is(command.Write) && c.Run != nil && !done[c.Name] {
				t.Errorf("no run has done %s", c.Name)
			}
		}
	}
	if err := os.WriteFile(*level2Digests, out.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
}

// level2State is the part of a State that the release has too.
type level2State interface {
	Apply(b kv.Batch, nowMS int64, cmds [][][]byte) ([]resp.Value, *resp.Value, error)
	Spent() int
	Flush(b kv.Batch) error
	Committed()
	Reset()
}

// level3State is the part that it lacks.
type level3State interface {
	SetLevel(level uint8)
	BeginRecord()
	EndRecord(b kv.Batch) error
}

// level2Run draws records from a seed and applies them.
type level2Run struct {
	*rand.Rand
	t     *testing.T
	state level2State
	kv    *statetest.MemKV
	nowMS int64

	kinds []func()            // that this run draws from
	key   string              // of the stream that the next commands use
	ids   map[string][]string // that XADD has answered, by key
	done  map[string]bool     // names of commands that have succeeded

	stored, replies, costs hash.Hash32
}

// runLevel2 returns the digests of a seed. Each run leaves out some kinds of commands, so that the others reach deeper states.
func runLevel2(t *testing.T, seed int, done map[string]bool) string {
	w := &level2Run{
		Rand: rand.New(rand.NewPCG(uint64(seed), 2)), t: t, state: state.New(0, kv.Slots-1), kv: statetest.NewMemKV(),
		nowMS: 1_767_225_600_000, ids: map[string][]string{}, done: done,
		stored: fnv.New32a(), replies: fnv.New32a(), costs: fnv.New32a(),
	}
	if s, ok := w.state.(level3State); ok {
		s.SetLevel(2)
	}
	w.kinds = []func(){w.adds, w.adds, w.due}
	for _, kind := range []func(){
		w.oddAdd, w.deletes, w.deletes, w.trims, w.policies, w.overflows, w.overflows, w.compacts, w.reads, w.reads, w.groups, w.acks,
		w.retries, w.claims, w.schedules, w.names, w.values, w.mirrors, w.transaction,
	} {
		if w.IntN(2+seed%3) == 0 {
			w.kinds = append(w.kinds, kind)
		}
	}
	if seed < len(level2Openings) {
		w.open(level2Openings[seed])
	}
	w.do("_SETTING stream-node-max-entries <1|3|3|10|10|100>; XGROUP CREATE {s}a g 0 MKSTREAM")
	for range 40 {
		w.record()
	}
	w.commit()
	return fmt.Sprintf("stored=%08x replies=%08x costs=%08x", w.stored.Sum32(), w.replies.Sum32(), w.costs.Sum32())
}

// level2Openings begin the first runs, because random records seldom come there. In each, a second trim follows while
// First is only a bound: after single entries have gone, or after whole chunks before a deleted entry.
var level2Openings = []string{
	"XGROUP CREATE o g $; XCFGSET o TRIM-REFS ACKED TRIM-MAXLEN 29 TRIM-MAXBYTES 5000; _DUE",
	"XDEL o 13; XCFGSET o TRIM-MAXBYTES 1mb; _DUE; XCFGSET o TRIM-MAXLEN 18 TRIM-MAXBYTES 3000 & XADD o 31 f v",
}

// open fills the stream o with ten chunks of three entries, and applies script.
func (w *level2Run) open(script string) {
	w.do("_SETTING stream-node-max-entries 3")
	for i := range 30 {
		w.do(fmt.Sprintf("XADD o %d f %s", i+1, strings.Repeat("v", 200)))
	}
	w.do(script)
	w.commit()
}

// record applies one record, and sometimes ends the batch or drops the caches as a restart does.
func (w *level2Run) record() {
	w.nowMS += w.Int64N([]int64{2, 2, 300, 1500, 1500, 20_000}[w.IntN(6)])
	s, records := w.state.(level3State)
	if records {
		s.BeginRecord()
	}
	for range 1 + w.IntN(5) {
		w.key = w.pick("{s}a", "{s}a", "{s}a", "{s}a", "{s}b")
		w.kinds[w.IntN(len(w.kinds))]()
	}
	if records {
		w.must(s.EndRecord(w.kv))
	}
	if w.IntN(2) == 0 {
		w.commit()
		if w.IntN(3) == 0 {
			w.state.Reset()
		}
	}
}

func (w *level2Run) commit() {
	w.must(w.state.Flush(w.kv))
	w.state.Committed()
	for _, key := range w.kv.Keys {
		w.stored.Write([]byte(key))
		w.stored.Write(w.kv.Values[key])
	}
	if *level2Trace {
		fmt.Print(w.kv.Print())
	}
}

func (w *level2Run) must(err error) {
	if err != nil {
		w.t.Fatal(err)
	}
}

// call applies commands as one call, and returns the last reply. It leaves out commands that a router would refuse.
func (w *level2Run) call(cmds ...[][]byte) resp.Value {
	var names []string
	var resolved [][][]byte
	for _, argv := range cmds {
		c, refusal := state.Lookup(argv)
		if c == nil {
			w.t.Fatalf("%q: %v", argv, refusal)
		}
		if refusal == nil && (c.Check == nil || c.Check(argv) == nil) {
			names, resolved = append(names, c.Name), append(resolved, c.Resolved(argv))
		}
	}
	if len(resolved) == 0 {
		return resp.Null()
	}
	replies, refusal, err := w.state.Apply(w.kv, w.nowMS, resolved)
	w.must(err)
	if refusal != nil {
		replies = []resp.Value{*refusal}
	}
	for i, reply := range replies {
		w.done[names[i]] = w.done[names[i]] || !reply.IsErr() && !reply.IsNull()
		w.replies.Write([]byte(resp.Print(reply, 3)))
		if key := w.key; names[i] == "xadd" && !reply.IsErr() && len(reply.Str) > 0 {
			w.ids[key] = append(w.ids[key], string(reply.Str))
		}
	}
	fmt.Fprintln(w.costs, w.state.Spent())
	if *level2Trace {
		fmt.Printf("%d %.100q\n  %v costs %d\n", w.nowMS, resolved, replies, w.state.Spent())
	}
	if len(replies) == 0 {
		return resp.Null()
	}
	return replies[len(replies)-1]
}

// do draws one of some scripts and applies it. "; " separates its calls, and " & " the commands of one call.
func (w *level2Run) do(scripts ...string) (last resp.Value) {
	for call := range strings.SplitSeq(w.pick(scripts...), "; ") {
		var cmds [][][]byte
		for line := range strings.SplitSeq(call, " & ") {
			cmds = append(cmds, w.words(line))
		}
		last = w.call(cmds...)
	}
	return last
}

// words fills in a line. <a|b> becomes a or b, and a word that begins with % is drawn by fill. A + within a word is a space.
func (w *level2Run) words(line string) (argv [][]byte) {
	for strings.Contains(line, "<") {
		end := strings.Index(line, ">")
		start := strings.LastIndex(line[:end], "<")
		line = line[:start] + w.pick(strings.Split(line[start+1:end], "|")...) + line[end+1:]
	}
	for word := range strings.FieldsSeq(line) {
		if word[0] == '%' {
			argv = append(argv, w.words(w.fill(word))...)
		} else if word == "+" {
			argv = append(argv, []byte(word))
		} else {
			argv = append(argv, []byte(strings.ReplaceAll(word, "+", " ")))
		}
	}
	return argv
}

func (w *level2Run) fill(word string) string {
	switch word {
	case "%key":
		return w.key
	case "%group":
		return "<g|g|g|h>"
	case "%refs":
		return "<KEEPREF|DELREF|ACKED>"
	case "%n":
		return fmt.Sprint(w.upTo(8))
	case "%bytes":
		return fmt.Sprint(1000 + 30*w.upTo(9))
	case "%ms":
		return fmt.Sprint(100 * w.upTo(9))
	case "%soon":
		return fmt.Sprint(w.nowMS + 100*int64(w.upTo(9)))
	case "%id":
		return w.someIDs(1)
	case "%ids":
		return w.someIDs(w.upTo(6))
	case "%counted":
		n := w.upTo(6)
		return fmt.Sprintf("IDS %d %s", n, w.someIDs(n))
	case "%entry":
		return fmt.Sprintf("k %d v %s", w.IntN(12), strings.Repeat("v", w.upTo(7)))
	case "%trim":
		return "<||%refs> <MAXLEN = %n|MAXLEN ~ %n|MINID = %id|MINID ~ %id|MAXLEN ~ %n LIMIT %n>"
	case "%new":
		return ">"
	}
	w.t.Fatalf("%s is not known", word)
	return ""
}

func (w *level2Run) pick(words ...string) string { return words[w.IntN(len(words))] }

// upTo returns a number from 1 to 2^(bits-1). Small ones are more likely.
func (w *level2Run) upTo(bits int) int { return 1 + w.IntN(1<<w.IntN(bits)) }

// someIDs returns n IDs that lie close together, more often near the end of the stream.
func (w *level2Run) someIDs(n int) string {
	known := w.ids[w.key]
	if len(known) == 0 {
		return strings.Repeat("1-1 ", n)
	}
	ids, at, step := make([]string, n), len(known)-min(w.upTo(10), 1+w.IntN(len(known))), w.upTo(3)
	for i := range ids {
		ids[i], at = known[at%len(known)], at+1+w.IntN(step)
	}
	return strings.Join(ids, " ")
}

func (w *level2Run) adds() {
	n, line := w.upTo(7), w.pick("", "", "", "", "<||PX %ms>", "<|||%trim>")
	if w.IntN(100) == 0 {
		n = 600 // enough for a range tombstone
	}
	for range n {
		w.do("XADD %key " + line + " * %entry")
	}
}

func (w *level2Run) oddAdd() {
	w.do("XADD %key <IDMP p %n|IDMPAUTO p|NOMKSTREAM|IFLAST %id|FENCE <1|2>|PXAT %soon> * %entry",
		"XADD %key %trim PX %ms * %entry", "XADD %key %soon %entry", "XADD %key * k "+strings.Repeat("v", 5000),
		"XFENCE %key <|2|OFF>; XADD %key FENCE 2 * %entry; XFENCE %key OFF", "XIDMPRECORD %key p %n %id",
		"XCFGSET %key <IDMP-DURATION|IDMP-MAXSIZE> %n", "XSETID %key <%id|%soon> <|ENTRIESADDED 5000|MAXDELETEDID %id>")
}

func (w *level2Run) due() {
	w.do("_DUE", "_DUE", "_DUE; _DUE; _EXPIRE; _CLEANUP", "_DUE <SHORT|NOSPACE>")
}

func (w *level2Run) deletes() {
	ids := append([]string{"1-1", "1-1", "1-1"}, w.ids[w.key]...)
	w.do("XDEL %key %ids", "XDEL %key %ids", "XDEL %key %id %id %id", "XDELEX %key %refs %counted",
		fmt.Sprintf("XDEL %%key %s %s; XSETID %%key %s <|MAXDELETEDID 0-1>", ids[len(ids)-1], ids[len(ids)-2], ids[len(ids)-3]))
}

func (w *level2Run) trims() { w.do("XTRIM %key %trim", "XTRIM %key %trim", "XADD %key %trim * %entry") }

func (w *level2Run) policies() {
	w.do("XCFGSET %key <|TRIM-MAXLEN %n> <|TRIM-MAXBYTES %bytes> <|TRIM-MAXAGE %ms> <|TRIM-REFS %refs>",
		"XCFGSET %key TRIM-MAXLEN %n TRIM-MAXBYTES %bytes <|TRIM-MAXAGE %ms> TRIM-REFS %refs; XGROUP SETID %key g <$|%id>",
		"XCFGSET %key <TRIM-MAXLEN|TRIM-MAXBYTES|TRIM-MAXAGE|FULL-BYTES> <OFF|DEFAULT>", "XCFGSET %key FULL-BYTES <%bytes|OFF>",
		"_SETTING stream-policies {s}<a|b|*>+<TRIM-MAXLEN+20|TRIM-MAXAGE+3s|TRIM-MAXBYTES+1kb|FULL-BYTES+2kb>+TRIM-REFS+<ACKED|KEEPREF|DELREF>",
		"_SETTING <stream-node-max-bytes %bytes|stream-node-max-entries %n>")
}

// overflows sets several limits just below what the stream has, so that one _DUE trims several times while First is a bound.
func (w *level2Run) overflows() {
	w.adds()
	n := int(w.do("XGROUP SETID %key g $; XDEL %key <%ids|%ids %ids %ids>; XLEN %key").Int)
	w.do(fmt.Sprintf("XCFGSET %%key TRIM-MAXLEN %d TRIM-MAXBYTES <OFF|%d> TRIM-MAXAGE <OFF|%%ms> TRIM-REFS %%refs; _DUE",
		max(n-w.upTo(5), 0), 1024+w.IntN(1+20*n)))
	w.do("XCFGSET %key TRIM-MAXLEN OFF TRIM-MAXBYTES OFF", "XLEN %key")
}

func (w *level2Run) compacts() { w.do("XCFGSET %key COMPACT <k|k|v|OFF>") }

func (w *level2Run) reads() {
	const history = "GROUP g c COUNT 9 STREAMS %key 0"
	if w.IntN(8) > 0 {
		w.do("XREADGROUP GROUP %group <c|d> COUNT %n <|||NOACK|CLAIM %ms|FIELDS 1 k> STREAMS %key <%new|%new|%new|0|%id>",
			"XREADGROUP GROUP g c COUNT %n <|CLAIM 0> STREAMS {s}a {s}b %new %new")
	} else if v := w.do("_XHISTORY " + history); len(v.Elems) == 3 {
		w.call(slices.Concat(w.words("_XREVIEWED"), [][]byte{v.Elems[0].Str, v.Elems[1].Str}, w.words(history)))
	}
}

func (w *level2Run) groups() {
	w.do("XGROUP CREATE %key %group <0|$|%id> MKSTREAM <|ENTRIESREAD %n>", "XGROUP CREATE %key %group 0",
		"XGROUP SETID %key %group <0|$|%id>", "XGROUP <CREATECONSUMER|DELCONSUMER> %key %group <c|d>", "XGROUP DESTROY %key <g|h|h>")
}

func (w *level2Run) acks() {
	w.do("XACK %key %group %ids", "XACKDEL %key %group %refs %counted",
		"XNACK %key %group <SILENT|FAIL|FATAL> %counted <|RETRYCOUNT %n> <|FORCE> <|DELAY %ms>")
	if v := w.do("XPENDING %key g - + 1 c"); len(v.Elems) == 1 && w.IntN(2) == 0 {
		w.do("XACKADD %key g c IDS 1 " + string(v.Elems[0].Elems[0].Str) + " ADD <{s}a|{s}b> * FIELDS 2 %entry")
	}
}

func (w *level2Run) retries() {
	w.do("XGROUP CFGSET %key %group ACK-TIMEOUT %ms <|BACKOFF 500,2s> <|MAX-DELIVERIES <1|2> DEAD-LETTER <{s}dead|{s}dead|{s}b>>",
		"XGROUP CFGSET %key g ACK-TIMEOUT 200 MAX-DELIVERIES 1 DEAD-LETTER {s}dead; XREADGROUP GROUP g c COUNT %n STREAMS %key %new",
		"XGROUP CFGSET %key %group <PAUSED YES|PAUSED NO|PAUSED NO|DEAD-PAUSE %n|ACK-TIMEOUT OFF|MAX-DELIVERIES <1|3>>",
		"XGROUP CFGSET %key %group FILTER <OFF|f.k+!=+'3'|f.k+==+'3'>")
	if letter := strings.Split(w.do("_DUE; XRANGE {s}dead - + COUNT 1").String(), `"`); len(letter) > 1 {
		w.do("XREPLAY {s}dead %key <|READD> IDS 1 " + letter[1])
	}
}

func (w *level2Run) claims() {
	w.do("XCLAIM %key %group <c|d> <0|%ms> %ids <|IDLE %ms> <|RETRYCOUNT %n> <|FORCE> <|JUSTID> <||LASTID %id>",
		"XAUTOCLAIM %key %group <c|d> <0|%ms> <0|%id> COUNT %n <|JUSTID>")
}

func (w *level2Run) schedules() {
	w.do("XADD %key <DELAY %ms|AT %soon> * %entry", "XSCHED CANCEL %key <x|y>",
		"XSCHED SET %key <x|y> <EVERY 1s|EVERY 5s|CRON *+*+*+*+*> <|PX %ms> <|UNTIL %soon> * %entry")
}

func (w *level2Run) names() {
	if w.IntN(4) == 0 {
		if payload := w.do("DUMP %key"); !payload.IsErr() {
			w.call(slices.Concat(w.words("RESTORE <{s}a|{s}b> <0|0|%ms>"), [][]byte{payload.Str}, w.words("REPLACE")))
		}
		return
	}
	w.do("COPY {s}a <{s}b|{s}dead> REPLACE", "<RENAME|RENAMENX> <{s}b {s}a|{s}a {s}b|{s}b {s}dead>", "<DEL|UNLINK> <{s}b|{s}dead|%key>",
		"<PEXPIRE %key %ms|EXPIRE %key %n|PEXPIREAT %key %soon|EXPIREAT %key %soon>", "PERSIST %key", "<_MARK 0 0|_MARK 1 1|_FLUSH>")
}

func (w *level2Run) values() {
	for range 4 {
		w.do("<SET|SETNX|GETSET|APPEND|INCRBY|DECRBY|INCRBYFLOAT|MSET|MSETNX> {s}v %n", "<INCR|DECR|GETDEL|DELEX> {s}v",
			"<SETEX|PSETEX|SETRANGE> {s}v %n 1", "GETEX {s}v PX %ms", "MSETEX 1 {s}v %n PX %ms",
			"<HSET|HMSET|HSETNX|HINCRBY|HINCRBYFLOAT> {s}h %n %n", "HDEL {s}h %n %n", "<ZADD|ZINCRBY> {s}z %n %n",
			"<ZPOPMIN|ZPOPMAX|ZREM> {s}z %n", "<ZREMRANGEBYRANK|ZREMRANGEBYSCORE> {s}z 1 %n", "<DEL|PERSIST> <{s}h|{s}z>")
	}
}

// mirrors lets a mirror write to {s}b, and ends the mirror most of the time.
func (w *level2Run) mirrors() {
	w.key = "{s}b"
	w.do("_MIRROR m following {s}b host:1 c")
	if last := w.do("_XLASTID %key"); len(last.Elems) == 1 {
		w.do(fmt.Sprintf("_MIRRORED %%key %d %s %%n & XADD %%key <|PX %%ms> * %%entry & XADD %%key * %%entry & "+
			"<XTRIM %%key %%trim|XDEL %%key %%ids|XSETID %%key %%id|XGROUP CREATE %%key g 0>", w.nowMS, last.Elems[0].Str))
	}
	w.do("_MIRROR m dropped", "_MIRROR m promoted; _MIRROR m dropped", "_MIRROR m paused")
}

// transaction mixes writes with reads, which run in the record then.
func (w *level2Run) transaction() {
	lines := make([]string, 2+w.IntN(6))
	for i := range lines {
		lines[i] = w.pick("XADD %key <|%trim> * %entry", "XDEL %key %ids", "XTRIM %key %trim", "XACKDEL %key g %refs %counted",
			"XREADGROUP GROUP g c COUNT %n STREAMS %key %new", "<XRANGE %key %id +|XREVRANGE %key %id -> COUNT %n",
			"XINFO <STREAM %key|STREAM %key FULL|STREAM %key POLICY|GROUPS %key>", "MEMORY USAGE %key SAMPLES <0|%n>",
			"XPENDING %key g", "DUMP %key", "<XLEN %key|XREAD COUNT %n STREAMS %key %id|_WATCHED %key 0>")
	}
	w.do(strings.Join(lines, " & "))
}
