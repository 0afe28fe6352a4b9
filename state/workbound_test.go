package state_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// wholeDraft is the draft of a stream in the slot of s.
const wholeDraft = "millrace-import:draft:{s}:whole"

// workLines are the calls that make a writing command work hardest, by its name. The state is that
// of workRig. "{ids}" stands for the IDs of 1,000 entries all over the stream, "{n}" for the
// number of entries, "{letters}" for the IDs 1-0 to 1000-0, and "{outs}" for 100 outputs of an XACKADD.
// "{payload}" is the DUMP of again, and "{options}" gives an adopted draft a fence and a compaction.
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
	"_xrecall":              {"_XRECALL " + lostRead},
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
	"_xload":   {"_XLOAD millrace-import:draft:{p0.0}new 1 {payload}"},
	"_xadopt":  {"_XADOPT " + wholeDraft + " s 1 0 {options} REPLACE"},
	"_cleanup": {"_CLEANUP"},
	"_due":     {"_DUE"},
	"_rezone":  {"_REZONE zoned report " + zoneRules("2026b")},
}

// zoneRules returns a cron.Times of a zone Z under some rules. It has no byte that would end a word.
func zoneRules(rules string) string {
	return "\x02\x01Z\x05" + rules + "\x01\x02\x02\x04\x04\x02\x00\x00"
}

// lostRead is the words of an XREADGROUP that workRig has run on a copy of s.
const lostRead = "_ATTEMPT 0000000100000001 GROUP g c STREAMS lost >"

// workRig returns a state with large values. s is a stream of n entries. Its groups g0, g1 and g2 have
// all of them pending, owned by c but for a few. fresh has read none, back has all pending and reads them
// again, and left has leftovers. All groups of held have read it; last has all entries pending, and first
// none. due is a copy of s, whose policy keeps one entry. gone is a stream whose entries were deleted while they were pending.
// again has a group with a retry policy, whose entries are all due. again and gone have 1,000 dead letters, and later has as many schedules.
func workRig(t *testing.T, n int) *statetest.Rig {
	r := manyPending(t, n, 0)
	r.Do("COPY s again")
	r.Do("XGROUP CREATE again g 0")
	r.ReadAll("g", "again")
	r.Do("XGROUP CFGSET again g ACK-TIMEOUT 1s")
	for strings.Contains(r.Show("XINFO GROUPS again POLICY"), `"walk", "YES"`) {
		r.Do("_DUE")
	}
	lines := []string{
		"COPY s gone", "XGROUP CREATE gone g 0", "READ g gone", "XTRIM gone MAXLEN 1",
		"COPY s zoned", "XSCHED SET zoned report CRON @daily _TIMES " + zoneRules("2026a") + " * f v",
		"COPY s lost", "XGROUP CREATE lost g 0",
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
			r.ReadAll(words[1], words[2])
			continue
		}
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
	}
	r.Apply(statetest.Commands("XREADGROUP " + lostRead)...)
	r.Run(append(statetest.Argv("_XLOAD", wholeDraft, "1"), r.Do("DUMP again").Str))
	createPartitioned(r, "parts", 2)
	r.NowMS += 1000
	return r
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
				line = strings.NewReplacer("{ids}", statetest.IDList(1, 1000, n/1000), "{letters}", statetest.IDList(1, 1000, 1), "{n}", fmt.Sprint(n), "{outs}", outs.String()).Replace(line)
				argv := statetest.Argv(strings.Fields(line)...)
				if len(argv) > 2 && string(argv[2]) == "{seal}" {
					argv[2] = r.Do("_XHISTORY GROUP g0 c STREAMS s 0").Elems[1].Str
				}
				if last := len(argv) - 1; string(argv[last]) == "{payload}" {
					argv[last] = r.Do("DUMP again").Str
				}
				if i := slices.Index(strings.Fields(line), "{options}"); i >= 0 {
					argv[i] = protocol.DraftOptions(&rdb.Stream{Fence: 7, Compact: []byte("f")})
				}
				ops, reply := r.WorksOn(argv)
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

// createPartitioned creates a stream with n partitions by the field k, whose names are {p0.0}name and so on.
func createPartitioned(r *statetest.Rig, name string, n int) {
	r.T.Helper()
	v, err := courier.Finish(oneShard{r}, r.Do("_XCHANGE "+name+" CREATE k"+strings.Repeat(" 0", n)))
	if err != nil || v.IsErr() {
		r.T.Fatalf("create %s: %v, %v", name, v, err)
	}
}

// oneShard is a fanout.Cluster whose only shard is a rig.
type oneShard struct{ r *statetest.Rig }

func (oneShard) ShardOf(uint16) (uint32, bool) { return 0, true }
func (oneShard) Sleep(time.Duration) bool      { return false }

func (s oneShard) Do(calls []fanout.Call) (results []call.Result) {
	for _, c := range calls {
		replies := s.r.Apply(c.Cmds...)
		reply := replies[0]
		if c.Multi {
			reply = resp.Array(replies...)
		}
		results = append(results, call.Result{Reply: resp.Encode(reply, int(c.Proto))})
	}
	return results
}

// TestWorkOfIntents is TestWorkOfARecord for the commands of intents. Package courier tests what they do.
func TestWorkOfIntents(t *testing.T) {
	r := manyPending(t, 2000, 0)
	slot := kv.Slot([]byte("s"))
	home := slot - slot%kv.SectionSlots
	deliver := func(seq uint64, cmds ...[][]byte) [][]byte {
		d := intent.Delivery{ID: intent.ID{Seq: seq}, Path: intent.Below(nil, 0), Cmds: cmds}
		return intent.Command(intent.CmdDeliver, slot, 0, d.Append(nil))
	}
	for seq := range uint64(3000) {
		r.Run(deliver(seq, statetest.Argv("XDEL", "s", fmt.Sprint(seq))))
	}
	in := intent.Intent{Then: statetest.Argv("DEL", "s")}
	begin := intent.Command(intent.CmdBegin, slot, 0, in.Append(nil))
	begun, err := intent.AnswerIn(r.Run(begin))
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		argv [][]byte
		want intent.Status
	}{
		{begin, intent.Done},
		{deliver(5000, slices.Repeat([][][]byte{statetest.Argv("XADD", "s", "MAXLEN", "5", "*", "f", "v")}, 30_000)...), intent.More},
		{intent.Command(intent.CmdEnd, home, 0, begun.Payload), intent.Done},
		{intent.Command(intent.CmdForget, home, 0, intent.ID{Seq: 4000}.Append(nil)), intent.More},
	} {
		c, _ := state.Lookup(tc.argv)
		ops, reply := r.WorksOn(tc.argv)
		if a, err := intent.AnswerIn(reply); err != nil || a.Status != tc.want || ops > c.Work.Most(len(tc.argv), 0) {
			t.Errorf("%s: status %d, %v; %d operations, and the bound is %+v", c.Name, a.Status, err, ops, c.Work)
		}
	}
}

// TestHeldEntriesCostNothing checks that a trim with ACKED looks only at what has changed since the last one.
func TestHeldEntriesCostNothing(t *testing.T) {
	r := workRig(t, 5000)
	cost := func(line string) int {
		t.Helper()
		ops, _ := r.WorksOn(statetest.Argv(strings.Fields(line)...))
		if v := r.Do(line); v.IsErr() {
			t.Fatalf("%s: %v", line, v)
		}
		return ops + r.State.Spent() // an entry of a block takes no operation, but a unit
	}
	if n := cost("XADD held MAXLEN 0 ACKED * f v"); n < 5000 {
		t.Errorf("the first trim makes %d operations: does it look at all entries?", n)
	}
	for _, line := range []string{
		"XADD held MAXLEN 0 ACKED * f v", "XACK held last 7-0 8-0 9-0", "XADD held MAXLEN 0 ACKED * f v", "XTRIM held MINID 4000 ACKED",
		"XACK held last 70-0 800-0 900-0 2001-0 4000-0", "XADD held MAXLEN 0 ACKED * f v",
	} {
		if n := cost(line); n > 500 {
			t.Errorf("%s makes %d operations", line, n)
		}
	}
	if got := r.Show("XLEN held"); got != ":4996" {
		t.Errorf("%s entries are left", got)
	}
}
