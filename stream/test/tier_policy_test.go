package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
	"millrace/stream/protocol"
)

// localRig is a coldRig whose blocks have ten entries, for tests of local limits and trims of the stream s.
type localRig struct {
	*coldRig
	last int // the entries are 1-0 to last-0
}

func newLocalRig(t *testing.T) *localRig {
	t.Helper()
	r := &localRig{coldRig: newColdRig(statetest.NewRig(t))}
	r.blockEntries, r.NowMS = 10, 1_700_000_000_000
	t.Cleanup(func() { r.Check(t) })
	return r
}

// withCold returns a rig in which s has 100 cold entries and 5 hot ones, and uploads no more.
func withCold(t *testing.T) *localRig {
	t.Helper()
	r := newLocalRig(t)
	r.add(100, 100)
	r.script("XCFGSET s LOCAL-MAXAGE 8s => +OK")
	r.pass(10_000)
	r.script("XCFGSET s LOCAL-MAXAGE DEFAULT => +OK")
	r.add(5, 100)
	r.wantField("cold-entries", 100)
	return r
}

// add adds n entries with values of so many bytes.
func (r *localRig) add(n, size int) {
	r.T.Helper()
	for range n {
		r.last++
		r.script(fmt.Sprintf(`XADD s %d-0 f %s => "%[1]d-0"`, r.last, strings.Repeat("v", size)))
	}
}

// pass lets time pass, and does the work that is due.
func (r *localRig) pass(ms int64) {
	r.T.Helper()
	settle(r.Rig, ms)
	r.keep(0)
}

// script runs lines of the form "command => reply". None of them may need the bucket.
func (r *localRig) script(lines string) {
	r.T.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		cmd, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		fetches := r.fetches
		if got := r.show(cmd); got != want || r.fetches != fetches {
			r.T.Fatalf("%.100s: got %s after %d fetches, want %s", cmd, got, r.fetches-fetches, want)
		}
	}
}

// policy returns a number of XINFO STREAM s POLICY, or -1 for null.
func (r *localRig) policy(name string) int64 {
	r.T.Helper()
	fields := r.do("XINFO STREAM s POLICY").Elems
	for i := 0; i < len(fields); i += 2 {
		if string(fields[i].Str) != name {
			continue
		}
		if fields[i+1].IsNull() {
			return -1
		}
		return fields[i+1].Int
	}
	r.T.Fatalf("XINFO STREAM POLICY has no field %s", name)
	return 0
}

func (r *localRig) wantField(name string, want int64) {
	r.T.Helper()
	if got := r.policy(name); got != want {
		r.T.Fatalf("%s is %d, want %d", name, got, want)
	}
}

const textTierMixed = "-ERR tiering cannot be combined with COMPACT or expiring entries"

func TestLocalOptions(t *testing.T) {
	r := newLocalRig(t)
	r.add(1, 1)
	r.script(`
		XCFGSET s LOCAL-MAXBYTES 1048575 => -ERR LOCAL-MAXBYTES must be OFF, DEFAULT or at least 1048576 bytes: got "1048575"
		XCFGSET s LOCAL-MAXAGE 999ms => -ERR LOCAL-MAXAGE must be OFF, DEFAULT or between 1 second and 10 years: got "999ms"
		XCFGSET s LOCAL-MAXAGE 1h local-maxage 2h => -ERR LOCAL-MAXAGE specified multiple times
		XCFGSET s LOCAL-MAXBYTES 1.5MiB LOCAL-MAXAGE 1h30m => +OK`)
	r.State.Reset()
	r.wantField("local-maxbytes", 3<<19)
	r.wantField("local-maxage", 90*60_000)
	r.wantField("local-bytes", r.policy("bytes"))

	setPolicies(r.Rig, "s LOCAL-MAXBYTES 2mb LOCAL-MAXAGE 1d")
	r.script("XCFGSET s LOCAL-MAXBYTES DEFAULT LOCAL-MAXAGE OFF => +OK")
	r.wantField("local-maxbytes", 2<<20)
	r.wantField("local-maxage", -1)

	setPolicies(r.Rig, "")
	r.script("XCFGSET s LOCAL-MAXBYTES 1mb => +OK")
	if v := r.run(statetest.Argv("RESTORE", "s", "0", string(r.do("DUMP s").Str), "REPLACE")); v.IsErr() {
		t.Fatalf("RESTORE: %s", v.Str)
	}
	r.wantField("local-maxbytes", -1)

	if err := protocol.CheckWrittenPolicies("s LOCAL-MAXAGE 3600"); err == nil || !strings.Contains(err.Error(), "LOCAL-MAXAGE 3600 needs a unit") {
		t.Errorf("an age without a unit: %v", err)
	}
}

// A replica of the release before would refuse these commands, even with OFF.
func TestLocalOptionsNeedLevel3(t *testing.T) {
	r := newLocalRig(t)
	r.State.SetLevel(2)
	r.add(1, 1)
	before := r.Records()
	for _, argv := range [][][]byte{
		statetest.Argv("XCFGSET", "s", "TRIM-MAXLEN", "5", "LOCAL-MAXBYTES", "DEFAULT"),
		statetest.Argv("_SETTING", "stream-policies", "s TRIM-MAXLEN 5 LOCAL-MAXAGE OFF"),
		statetest.Argv("_SETTING", "stream-policies", "s TRIM-MAXLEN 5 LOCAL-MAXAGE DEFAULT"),
	} {
		if v := r.run(argv); !strings.Contains(string(v.Str), "need feature level 3") || r.Records() != before {
			t.Errorf("%s: %s", argv, resp.Print(v, 2))
		}
	}
}

func TestTieringRefusesCompactionAndExpiry(t *testing.T) {
	r := newLocalRig(t)
	r.script(strings.ReplaceAll(`
		XADD s 1-0 f v => "1-0"
		XCFGSET s LOCAL-MAXAGE 1h COMPACT f => MIXED
		XCFGSET s LOCAL-MAXAGE 1h => +OK
		XCFGSET s COMPACT f => MIXED
		XADD s EX 5 2-0 f v => MIXED
		XADD s EX 5 DELAY 1s * f v => MIXED
		XSCHED SET s beat EVERY 1h EX 5 * f v => MIXED
		XCFGSET s LOCAL-MAXAGE OFF COMPACT f => +OK
		XCFGSET s LOCAL-MAXBYTES 1mb => MIXED
		XCFGSET s LOCAL-MAXBYTES 1mb COMPACT OFF => +OK
		XADD e EX 5 1-0 f v => "1-0"
		XCFGSET e LOCAL-MAXBYTES 1mb => MIXED
		XADD d EX 5 DELAY 1s * f v => "@1700000001000-1"
		XCFGSET d LOCAL-MAXBYTES 1mb => MIXED`, "MIXED", textTierMixed))
}

func TestRulesSkipCompactionAndExpiry(t *testing.T) {
	r := newLocalRig(t)
	r.script(`XADD s 1-0 f v => "1-0"
		XCFGSET s COMPACT f => +OK`)
	setPolicies(r.Rig, "* LOCAL-MAXAGE 1s")
	r.pass(0)
	r.pass(10_000)
	r.wantField("local-maxage", -1)
	r.wantField("cold-entries", 0)
	r.script("XCFGSET s COMPACT OFF => +OK")
	r.pass(10_000)
	r.wantField("cold-entries", 1)

	// The rule keeps skipping a stream whose entries have all expired, until XCFGSET asks for it.
	r.script(`DEL s => :1
		XADD s EX 1 1-0 f v => "1-0"`)
	r.pass(10_000)
	r.script(`XLEN s => :0
		XADD s EX 1 2-0 f v => "2-0"`)
	r.pass(10_000)
	r.script(`XCFGSET s LOCAL-MAXAGE DEFAULT => +OK
		XADD s EX 1 3-0 f v => ` + textTierMixed)
}

func TestColdEntriesRefuse(t *testing.T) {
	r := withCold(t)
	r.script(`
		COPY s {s}copy => -ERR COPY is not supported with cold entries
		DUMP s => -ERR DUMP is not supported with cold entries
		XCFGSET s COMPACT f => ` + textTierMixed + `
		XADD s EX 5 * f v => ` + textTierMixed)
	r.do("XDEL s 100-0 101-0 102-0 103-0 104-0 105-0")
	r.script(`
		XSETID s 99-0 MAXDELETEDID 1-0 => -ERR The ID specified in XSETID is smaller than current max_deleted_entry_id
		XSETID s 105-0 MAXDELETEDID 1-0 => +OK
		XSETID s 99-0 => -ERR XSETID is not supported with cold entries
		XSETID s 100-0 => +OK
		XTRIM s MAXLEN 0 => :99
		COPY s {s}copy => :1
		XCFGSET s COMPACT f => +OK`)
}

func TestCopyDuringAnUpload(t *testing.T) {
	r := newLocalRig(t)
	r.add(20, 1)
	r.script("XCFGSET s LOCAL-MAXAGE 1s => +OK")
	settle(r.Rig, 10_000)
	u := r.begin("s", 0)
	r.script("COPY s {s}copy => :1")
	if !r.put(u) || !r.commit(u) {
		t.Fatal("the upload has not counted")
	}
	r.script("DEL s => :1")
	r.pass(10_000)
	if n := len(r.do("XRANGE {s}copy - +").Elems); n != 20 || len(r.objects) != 1 {
		t.Errorf("the copy has %d entries, and the bucket %d objects", n, len(r.objects))
	}
}

func TestUploadsByBytes(t *testing.T) {
	r := newLocalRig(t)
	r.add(100, 10_000)
	r.script("XCFGSET s LOCAL-MAXBYTES 1mb => +OK")
	r.pass(0)
	r.wantField("cold-entries", 0)
	memory := r.do("MEMORY USAGE s").Int
	r.add(5, 10_000)
	r.keep(0)
	r.wantField("cold-entries", 53)
	r.wantField("cold-segments", 1)
	r.wantField("bytes", r.policy("local-bytes")+r.policy("cold-bytes"))
	for _, line := range []string{"MEMORY USAGE s", "MEMORY USAGE s SAMPLES 0"} {
		if now := r.do(line).Int; now < memory*45/100 || now > memory*55/100 || r.fetches > 0 {
			t.Errorf("%s: %d bytes after %d fetches, and %d before the upload", line, now, r.fetches, memory)
		}
	}
	r.script("XCFGSET s LOCAL-MAXBYTES OFF => +OK")
	r.add(60, 10_000)
	r.pass(10_000)
	r.wantField("cold-entries", 53)
	r.wantField("bytes", r.policy("local-bytes")+r.policy("cold-bytes"))
}

// With an entry each second, an upload comes once in an eighth of the age, and takes only entries beyond the limit.
func TestUploadsByAge(t *testing.T) {
	for _, ids := range []string{"times", "small", "large"} {
		t.Run(ids, func(t *testing.T) {
			r := newLocalRig(t)
			setPolicies(r.Rig, "s LOCAL-MAXAGE 80s")
			for i := range int64(200) {
				r.do(fmt.Sprintf("XADD s %d-1 f v", map[string]int64{"times": r.NowMS, "small": i, "large": 1<<50 + i}[ids]))
				r.pass(1000)
				if hot := i + 1 - r.policy("cold-entries"); hot < min(i+1, 80) || hot > 101 {
					t.Fatalf("after %d s, %d entries are hot", i+1, hot)
				}
			}
			if n := r.policy("cold-segments"); n > 12 {
				t.Errorf("%d segments", n)
			}
			for range 12 {
				r.pass(10_000)
			}
			r.wantField("cold-entries", 200)
			r.wantField("next-step-ms", -1)
		})
	}
}

func TestTrimsTakeWholeBlocks(t *testing.T) {
	r := withCold(t)
	r.script(`
		XTRIM s MAXLEN ~ 96 => :0
		XTRIM s MAXLEN ~ 90 => :10
		XTRIM s MAXLEN ~ 0 LIMIT 3 => :10
		XTRIM s MINID 31 => :10
		XTRIM s MAXLEN 65 => :10
		XADD s MAXLEN 60 106-0 f v => "106-0"
		XLEN s => :66
		XADD s MINID 55 107-0 f v => "107-0"
		XLEN s => :57`)
	for i, line := range []string{"XTRIM s MINID 64", "XTRIM s MAXLEN 31"} {
		if n := r.do(line).Int; n != 13 || r.fetches != i+1 {
			t.Errorf("%s deletes %d entries after %d fetches", line, n, r.fetches)
		}
	}
	r.script(`XADD s MAXLEN 3 108-0 f v => "108-0"
		XLEN s => :3`)
	r.pass(0)
	r.wantField("cold-bytes", 0)
	if len(r.objects) > 0 {
		t.Errorf("%d objects are left", len(r.objects))
	}
}

func TestPoliciesTakeWholeBlocks(t *testing.T) {
	r := withCold(t)
	r.script("XCFGSET s TRIM-MAXLEN 78 => +OK")
	r.pass(1000)
	r.script("XLEN s => :85")
	r.script(fmt.Sprintf("XCFGSET s TRIM-MAXBYTES %d => +OK", r.policy("bytes")*60/85))
	r.pass(1000)
	r.script("XLEN s => :65")
	r.wantField("next-step-ms", -1)
	r.wantField("trimmed", 40)
}

// A block goes when its last entry is old enough, and nothing runs before.
func TestAgeTrimsWholeBlocks(t *testing.T) {
	r := newLocalRig(t)
	start := r.NowMS
	for range 30 {
		r.do("XADD s * f v")
		r.NowMS += 10_000
	}
	r.script("XCFGSET s LOCAL-MAXAGE 1s => +OK")
	r.pass(0)
	r.script("XCFGSET s TRIM-MAXAGE 175s => +OK")
	r.pass(0)
	r.script("XLEN s => :20")
	r.wantField("next-step-ms", start+190_000+175_001)
	r.pass(r.policy("next-step-ms") - r.NowMS)
	r.script("XLEN s => :10")
}

func TestDelRefOfColdBlocks(t *testing.T) {
	r := withCold(t)
	r.script(`XGROUP CREATE s g 0 => +OK
		XGROUP CREATE s o 0 ORDERED f => +OK`)
	for range 10 {
		r.do("XREADGROUP GROUP g c COUNT 10 STREAMS s >")
		r.do("XREADGROUP GROUP o c COUNT 10 STREAMS s >")
	}
	r.pass(120_000) // the loaded blocks go
	r.script(`
		XADD s MAXLEN 80 DELREF 106-0 f v => "106-0"
		XPENDING s g => [:80, "21-0", "100-0", [["c", "80"]]]
		XPENDING s o => [:0, $-1, $-1, *-1]
		XCFGSET s TRIM-MAXLEN 60 => +OK`)
	r.pass(1000)
	r.wantField("trimmed-pending", 20)
	fetches := r.fetches
	if n := r.do("XTRIM s MAXLEN 42 DELREF").Int; n != 24 || r.fetches != fetches+1 {
		t.Errorf("XTRIM deletes %d entries after %d fetches", n, r.fetches-fetches)
	}
	r.script(`XPENDING s g => [:36, "65-0", "100-0", [["c", "36"]]]`)
	if got := r.show("XREADGROUP GROUP o c STREAMS s >"); !strings.Contains(got, `"65-0"`) {
		t.Errorf("the ordered group gets %.80s", got)
	}
}

// acknowledgeBut lets a new group read the first n entries, and acknowledge all but one.
func (r *localRig) acknowledgeBut(n, held int) {
	r.script("XGROUP CREATE s g 0 => +OK")
	for i := 1; i <= n; i++ {
		if r.do("XREADGROUP GROUP g c COUNT 1 STREAMS s >"); i != held {
			r.script(fmt.Sprintf("XACK s g %d-0 => :1", i))
		}
	}
	r.pass(120_000)
}

func TestAckedPassesAHeldBlock(t *testing.T) {
	r := withCold(t)
	r.acknowledgeBut(105, 15)
	r.script(`
		XTRIM s MAXLEN ~ 50 ACKED => :40
		XTRIM s MAXLEN 3 ACKED => :52
		XLEN s => :13
		XDEL s 102-0 103-0 => :1
		XACK s g 15-0 => :1
		XTRIM s MAXLEN 2 ACKED => :10`)
}

func TestAckedPolicyOfColdBlocks(t *testing.T) {
	for _, option := range []string{"TRIM-MAXLEN 0", "TRIM-MAXBYTES 1024", "TRIM-MAXAGE 1s"} {
		t.Run(option, func(t *testing.T) {
			r := withCold(t)
			r.acknowledgeBut(75, 5)
			r.script("XCFGSET s TRIM-REFS ACKED " + option + " => +OK")
			r.pass(0)
			r.pass(2000)
			r.script(`XLEN s => :45
				XACK s g 5-0 => :1`)
			r.pass(2000)
			r.script("XLEN s => :35")
		})
	}
}

// A full stream takes the entries that replace cold ones, although these go only with their block.
func TestFullStreamWithColdEntries(t *testing.T) {
	r := withCold(t)
	r.script(fmt.Sprintf("XCFGSET s FULL-BYTES %d => +OK", r.policy("bytes")))
	value := strings.Repeat("v", 100)
	if got := r.show("XADD s * f " + value); !strings.HasPrefix(got, "-FULL") {
		t.Fatalf("XADD: %s", got)
	}
	for i := 106; i < 160; i++ {
		trim := "MAXLEN 105"
		if i >= 133 {
			trim = ""
			r.script("XCFGSET s TRIM-MAXLEN 105 => +OK")
		}
		r.script(fmt.Sprintf(`XADD s %s %d-0 f %s => "%[2]d-0"`, trim, i, value))
		if n := r.do("XLEN s").Int; n < 105 || n >= 115 {
			t.Fatalf("%d entries", n)
		}
	}
}

// XADD and _DUE must never miss, and neither a policy nor a trim may take an entry that ACKED keeps.
func TestRandomTrimsOfColdEntries(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r, rng, acked := withCold(t), rand.New(rand.NewPCG(seed, 37)), seed%2 == 0
			pick := func(words ...string) string { return words[rng.IntN(len(words))] }
			refs := func() string { return map[bool]string{true: "ACKED", false: pick("KEEPREF", "DELREF", "ACKED")}[acked] }
			trim := func() string {
				return pick(fmt.Sprint("MAXLEN ", pick("", "~ "), 20+rng.IntN(150)), fmt.Sprint("MINID ", pick("", "~ "), rng.IntN(r.last))) + " " + refs()
			}
			r.script("XGROUP CREATE s g 0 => +OK\nXCFGSET s LOCAL-MAXAGE 2s TRIM-REFS ACKED => +OK")
			finished := make(map[string]bool)
			for range 250 {
				switch rng.IntN(12) {
				case 0:
					r.do("XTRIM s " + trim())
				case 1:
					r.do("XCFGSET s TRIM-REFS " + refs() + " " + pick("TRIM-MAXLEN 60", "TRIM-MAXLEN OFF", "TRIM-MAXBYTES 3000", "TRIM-MAXBYTES OFF",
						"TRIM-MAXAGE 20s", "TRIM-MAXAGE OFF", "FULL-BYTES 5000", "FULL-BYTES OFF"))
				case 2, 3:
					r.do("XREADGROUP GROUP g c COUNT 12 STREAMS s >")
					for _, p := range r.do("XPENDING s g - + 100").Elems {
						if id := string(statetest.Opened(p).Elems[0].Str); rng.IntN(8) > 0 {
							finished[id] = r.do("XACK s g "+id).Int == 1
						}
					}
				case 4:
					id := fmt.Sprintf("%d-0", r.last-rng.IntN(60))
					r.do("XDEL s " + id)
					finished[id] = true
				case 5:
					r.pass(int64(rng.IntN(4000)))
					r.write(statetest.Argv("_TIERSWEEP"))
					r.Check(t)
				default:
					r.last++
					id := fmt.Sprintf("%d-0", r.last)
					finished[id] = r.do(fmt.Sprintf("XADD s %s %s f %s", pick("", trim()), id, strings.Repeat("v", 30))).IsErr()
				}
			}
			all := r.show("XRANGE s - +")
			for i := 1; acked && i <= r.last; i++ {
				if id := fmt.Sprintf("%d-0", i); !finished[id] && !strings.Contains(all, `"`+id+`"`) {
					t.Errorf("%s is gone without an acknowledgement", id)
				}
			}
		})
	}
}

// A mirror's copy follows its own local limit, although its other rules wait for the promotion.
func TestMirroredStreamUploads(t *testing.T) {
	r := newLocalRig(t)
	r.add(150, 100)
	r.script("_MIRROR m following s host:1 c => +OK")
	setPolicies(r.Rig, "s LOCAL-MAXAGE 1s TRIM-MAXLEN 5")
	r.pass(5000)
	r.wantField("cold-entries", 150)
}

// A trim that finds its end from behind has not added up the chunks that it deletes.
func TestLongTrimMeasuresColdBytesAgain(t *testing.T) {
	r := newLocalRig(t)
	r.blockEntries = 1
	for range 34 {
		r.Apply(slices.Repeat([][][]byte{statetest.Argv("XADD", "s", "*", "f", "v")}, 1000)...)
	}
	r.script("XCFGSET s LOCAL-MAXAGE 1s => +OK")
	for r.policy("cold-entries") < 34_000 {
		r.pass(10_000)
	}
	r.script("XTRIM s MAXLEN 10 => :33990")
	r.wantField("cold-bytes", -1)
	r.pass(0)
	r.wantField("local-bytes", 0)
	if n := r.policy("cold-bytes"); n <= 0 || len(r.objects) > 2 {
		t.Errorf("%d cold bytes in %d objects", n, len(r.objects))
	}
}
