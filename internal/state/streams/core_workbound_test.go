package streams_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/command"
	"millrace/internal/state"
	"millrace/internal/state/keyspace"
	"millrace/kv"
	"millrace/kv/pebblekv"
	"millrace/resp"
)

// opsBatch counts the operations of a command on a Pebble batch. The steps of an iterator include
// those over deleted keys, which Pebble makes by itself.
type opsBatch struct {
	pebblekv.Batch
	ops     int
	lookups int // calls of Get and Iter
}

func (c *opsBatch) Get(key []byte) ([]byte, bool, error) {
	c.ops++
	c.lookups++
	return c.Batch.Get(key)
}

func (c *opsBatch) Set(key, value []byte) error {
	c.ops++
	return c.Batch.Set(key, value)
}

func (c *opsBatch) Delete(key []byte) error {
	c.ops++
	return c.Batch.Delete(key)
}

func (c *opsBatch) DeleteRange(lo, hi []byte) error {
	c.ops++
	return c.Batch.DeleteRange(lo, hi)
}

func (c *opsBatch) Iter(lo, hi []byte) (kv.Iterator, error) {
	c.lookups++
	it, err := c.Batch.Iter(lo, hi)
	if err != nil {
		return nil, err
	}
	return opsIter{it.(*pebble.Iterator), c}, nil
}

// opsIter adds its steps to the count of its batch when it is closed.
type opsIter struct {
	*pebble.Iterator
	c *opsBatch
}

func (i opsIter) Close() error {
	s := i.Stats()
	for _, n := range [...][pebble.NumStatsKind]int{s.ForwardSeekCount, s.ReverseSeekCount, s.ForwardStepCount, s.ReverseStepCount} {
		i.c.ops += max(n[pebble.InternalIterCall], n[pebble.InterfaceCall])
	}
	return i.Iterator.Close()
}

// worksOn runs a command on a state without caches, as after a start, and returns the number of
// its operations. It does not commit them.
func (r *rig) worksOn(argv [][]byte) (ops int, reply resp.Value) {
	r.t.Helper()
	c, reply := r.countsOn(argv)
	return c.ops, reply
}

// countsOn is worksOn with all counts.
func (r *rig) countsOn(argv [][]byte) (*opsBatch, resp.Value) {
	r.t.Helper()
	b := r.db.NewIndexedBatch()
	defer b.Close()
	c := &opsBatch{Batch: pebblekv.NewBatch(b)}
	s := state.New(0, kv.Slots-1)
	replies, refusal, err := s.Apply(c, r.nowMS, [][][]byte{argv})
	if err == nil {
		err = s.Flush(c)
	}
	if err != nil {
		r.t.Fatalf("%.100s: %v", argv, err)
	}
	if refusal != nil {
		return c, *refusal
	}
	return c, replies[0]
}

// workLines are the calls that make a writing command work hardest, by its name. The state is that
// of workRig. "{ids}" stands for the IDs of 1,000 entries all over the stream, "{n}" for the
// number of entries, "{letters}" for the IDs 1-0 to 1000-0, and "{outs}" for 100 outputs of an XACKADD.
var workLines = map[string][]string{
	"_xchange":              {"_XCHANGE parted CREATE k 1 2 3"},
	"xack":                  {"XACK s g0 {ids}"},
	"xackadd":               {"XACKADD s back c IDS 1000 {ids} ADD out * FIELDS 1 f v", "XACKADD s back c IDS 1 1-0 {outs}"},
	"xackdel":               {"XACKDEL s g0 KEEPREF IDS 1000 {ids}", "XACKDEL s g0 DELREF IDS 1000 {ids}", "XACKDEL held last ACKED IDS 1000 {ids}"},
	"xadd":                  {"XADD s * f v", "XADD s MAXLEN 0 * f v", "XADD s MAXLEN 0 DELREF * f v", "XADD held MAXLEN 0 ACKED * f v", "XADD s IDMP p i * f v"},
	"xautoclaim":            {"XAUTOCLAIM s g0 d 0 0 COUNT {n}", "XAUTOCLAIM s g0 d 999999999 0 COUNT {n}", "XAUTOCLAIM gone g d 0 0 COUNT {n}", "XAUTOCLAIM s left d 0 0 COUNT {n}"},
	"xcfgset":               {"XCFGSET s IDMP-DURATION 7", "XCFGSET s TRIM-MAXLEN 1", "XCFGSET held TRIM-MAXLEN 1"},
	"xclaim":                {"XCLAIM s g0 d 0 {ids}", "XCLAIM s g0 d 0 {ids} FORCE JUSTID"},
	"xdel":                  {"XDEL s {ids}"},
	"xdelex":                {"XDELEX s KEEPREF IDS 1000 {ids}", "XDELEX s DELREF IDS 1000 {ids}", "XDELEX held ACKED IDS 1000 {ids}"},
	"xfence":                {"XFENCE s 7", "XFENCE new 7"},
	"xgroup|cfgset":         {"XGROUP CFGSET s g0 ACK-TIMEOUT 1s", "XGROUP CFGSET again g ACK-TIMEOUT OFF"},
	"xgroup|create":         {"XGROUP CREATE s new 0"},
	"xgroup|createconsumer": {"XGROUP CREATECONSUMER s g0 new"},
	"xgroup|delconsumer":    {"XGROUP DELCONSUMER s g0 c", "XGROUP DELCONSUMER s g0 few", "XGROUP DELCONSUMER again g c"},
	"xgroup|destroy":        {"XGROUP DESTROY s g0", "XGROUP DESTROY s left"},
	"xgroup|setid":          {"XGROUP SETID s g0 0"},
	"xidmprecord":           {"XIDMPRECORD s p i 5-0"},
	"_xreviewed":            {"_XREVIEWED 10000 {seal} GROUP g0 c STREAMS s 0"},
	"_xretake":              {"_XRETAKE s g0 c HISTORY 0 {ids}", "_XRETAKE s g0 d CLAIM 0 {ids}", "_XRETAKE again g d JUSTID 0 {ids}"},
	"xnack":                 {"XNACK s g0 FAIL IDS 1000 {ids}", "XNACK s g0 FATAL IDS 1000 {ids} FORCE", "XNACK again g FAIL IDS 1000 {ids}"},
	"xreadgroup": {
		"XREADGROUP GROUP g0 c STREAMS s 0", "XREADGROUP GROUP fresh c STREAMS s >", "XREADGROUP GROUP fresh c NOACK STREAMS s >",
		"XREADGROUP GROUP g0 d CLAIM 0 STREAMS s >", "XREADGROUP GROUP g d CLAIM 0 STREAMS gone >", "XREADGROUP GROUP g c STREAMS gone 0",
		"XREADGROUP GROUP back c STREAMS s >", "XREADGROUP GROUP left d CLAIM 0 STREAMS s >",
		"XREADGROUP GROUP g d STREAMS again >",
	},
	"xreplay":       {"XREPLAY {again}dead again IDS 1000 {letters}", "XREPLAY {gone}dead gone READD IDS 1000 {letters}"},
	"xsched|cancel": {"XSCHED CANCEL later {letters}"},
	"xsched|set":    {"XSCHED SET later 1-0 EVERY 1s * f v", "XSCHED SET due new EVERY 1s * f v"},
	"xsetid":        {"XSETID s 99999999-0"},
	"xtrim": {
		"XTRIM s MAXLEN 0", "XTRIM s MAXLEN 50", "XTRIM s MINID 500", "XTRIM s MAXLEN ~ 0 LIMIT 0", "XTRIM s MAXLEN 0 DELREF",
		"XTRIM held MAXLEN 0 ACKED", "XTRIM held MINID 99999999 ACKED", "XTRIM gone MAXLEN 0",
	},
	"_xclose":  {"_XCLOSE 5-0 {p0.0}parts {p1.0}parts"},
	"_cleanup": {"_CLEANUP"},
	"_due":     {"_DUE"},
}

// workRig returns a state with large values. s is a stream of n entries. Its groups g0, g1 and g2 have
// all of them pending, owned by c but for a few. fresh has read none, back has all pending and reads them
// again, and left has leftovers. All groups of held have read it; last has all entries pending, and first
// none. due is a copy of s, whose policy keeps one entry. gone is a stream whose entries were deleted while they were pending.
// again has a group with a retry policy, whose entries are all due. again and gone have 1,000 dead letters, and later has as many schedules.
func workRig(t *testing.T, n int) *rig {
	r := manyPending(t, n, 0)
	r.do("COPY s again")
	r.do("XGROUP CREATE again g 0")
	r.readAll("g", "again")
	r.do("XGROUP CFGSET again g ACK-TIMEOUT 1s")
	for strings.Contains(r.show("XINFO GROUPS again POLICY"), `"walk", "YES"`) {
		r.do("_DUE")
	}
	lines := []string{
		"COPY s gone", "XGROUP CREATE gone g 0", "READ g gone", "XTRIM gone MAXLEN 1",
		"COPY s held", "XGROUP CREATE held first $", "XGROUP CREATE held last 0", "READ last held",
	}
	for g := range 3 {
		lines = append(lines, fmt.Sprintf("XGROUP CREATE s g%d 0", g), fmt.Sprintf("READ g%d s", g),
			fmt.Sprintf("XCLAIM s g%d few 0 7-0 8-0 9-0", g))
	}
	lines = append(lines,
		"XGROUP CREATE s fresh 0", "XGROUP CREATE s back 0", "READ back s", "XGROUP SETID s back 0",
		"COPY s due", "XCFGSET due TRIM-MAXLEN 1",
		"XGROUP CREATE s left 0", "READ left s", fmt.Sprintf("XCLAIM s left few 0 %d-0", n), "XGROUP DELCONSUMER s left c")
	for i := 1; i <= 1000; i++ {
		const letter = "XADD {%s}dead %d f v _dead-stream %[1]s _dead-id %[3]d _dead-group %s _dead-consumer c _dead-deliveries 1 _dead-reason failed"
		lines = append(lines, fmt.Sprintf(letter, "again", i, i*n/1000, "g"), fmt.Sprintf(letter, "gone", i, i, "g"), fmt.Sprintf("XSCHED SET later %d-0 EVERY 1h * f v", i))
	}
	for _, line := range lines {
		if words := strings.Fields(line); words[0] == "READ" {
			r.readAll(words[1], words[2])
			continue
		}
		if v := r.do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	r.partitioned("parts", 2)
	r.nowMS += 1000
	return r
}

// readAll delivers all entries of a stream to consumer c of a group.
func (r *rig) readAll(group, key string) {
	r.t.Helper()
	for !r.do(fmt.Sprintf("XREADGROUP GROUP %s c STREAMS %s >", group, key)).IsNull() {
	}
}

// TestWorkOfARecord runs each writing command with its worst words on states of two sizes, and
// checks that it stays within the bound that its declaration states.
func TestWorkOfARecord(t *testing.T) {
	const groups = 6
	var outs strings.Builder
	for i := range 100 {
		fmt.Fprintf(&outs, " ADD out-%d * FIELDS 1 f v", i)
	}
	sizes := []int{2_000, 20_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, n := range sizes {
		r := workRig(t, n)
		for _, c := range writingCommands() {
			if len(workLines[c.Name]) == 0 {
				t.Errorf("%s: workLines has no call", c.Name)
			}
			for _, line := range workLines[c.Name] {
				line = strings.NewReplacer("{ids}", idList(1, 1000, n/1000), "{letters}", idList(1, 1000, 1), "{n}", fmt.Sprint(n), "{outs}", outs.String()).Replace(line)
				argv := argvOf(strings.Fields(line)...)
				if len(argv) > 2 && string(argv[2]) == "{seal}" {
					argv[2] = r.do("_XHISTORY GROUP g0 c STREAMS s 0").Elems[1].Str
				}
				ops, reply := r.worksOn(argv)
				if reply.IsNull() && c.Is(command.Internal) {
					t.Errorf("%.60s, n=%d: nothing was done", line, n)
				}
				most := c.Work.Most(len(argv), groups)
				if testing.Verbose() {
					t.Logf("%7d of %7d operations, n=%5d %.50s: %.60s", ops, most, n, line, reply)
				}
				if inSteps := line == "XGROUP DELCONSUMER again g c" && strings.HasPrefix(string(reply.Str), "TRYAGAIN"); reply.IsErr() && !inSteps {
					t.Errorf("%.60s, n=%d: %v", line, n, reply)
				}
				if ops > most {
					t.Errorf("%.60s, n=%d: %d operations, and the bound is %d", line, n, ops, most)
				}
			}
		}
	}
}

// writingCommands returns the commands of the table that change streams.
func writingCommands() (out []*keyspace.Command) {
	for _, c := range state.Commands() {
		for _, c := range append([]*keyspace.Command{c}, c.Subs...) {
			if c.Run != nil && c.Is(command.Write) && c.Group == "stream" {
				out = append(out, c)
			}
		}
	}
	return out
}
