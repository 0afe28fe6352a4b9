package test

import (
	"fmt"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state/statetest"
)

// attempt returns the option for a serial of a session. Its 16 bytes are digits, so that it fits into a line.
func attempt(session, serial int) string { return fmt.Sprintf("_ATTEMPT %08d%08d ", session, serial) }

// applyShown applies a line that no client may send, and prints its reply.
func applyShown(r *statetest.Rig, line string) string {
	r.T.Helper()
	return resp.Print(r.Apply(statetest.Commands(line)...)[0], 2)
}

// recalledIDs returns the IDs in the answer of _XRECALL, or the first word of its error.
func recalledIDs(r *statetest.Rig, words string) string {
	r.T.Helper()
	v := r.Apply(statetest.Commands("_XRECALL " + words)...)[0]
	if v.IsErr() {
		return strings.Fields(string(v.Str))[0]
	}
	var ids []string
	for _, streamOrEntries := range v.Elems {
		for _, e := range streamOrEntries.Elems {
			ids = append(ids, string(e.Elems[0].Str))
		}
	}
	return strings.Join(ids, " ")
}

func wantRecalled(r *statetest.Rig, words, want string) {
	r.T.Helper()
	if got := recalledIDs(r, words); got != want {
		r.T.Fatalf("the recall of %s answers %q, want %q", words, got, want)
	}
}

// recallRig has the stream s with the entries 1-0 to n-0, whose field k is the number modulo 3, and the group g.
func recallRig(t *testing.T, n int) *statetest.Rig {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	var adds []string
	for i := 1; i <= n; i++ {
		adds = append(adds, fmt.Sprintf("XADD s %d-0 k %d n %d", i, i%3, i))
	}
	r.Apply(statetest.Commands(adds...)...)
	return r
}

// Two sessions of one consumer read in the same millisecond. Each recall answers its own reply, on another replica too, and changes nothing.
func TestRecallAnswersTheLostReply(t *testing.T) {
	const failed = "XREADGROUP GROUP g d COUNT 5 STREAMS s >; XNACK s g FAIL IDS 4 4-0 1-0 5-0 2-0"
	for _, tc := range []struct{ name, before, options, streams string }{
		{"plain", "PING", "COUNT 4", "s >"},
		{"holes", "XDEL s 2-0 5-0", "COUNT 4", "s >"},
		{"NOACK", "PING", "COUNT 4 NOACK", "s >"},
		{"FIELDS", "PING", "COUNT 4 FIELDS 1 n", "s >"},
		{"CLAIM", "XREADGROUP GROUP g d COUNT 6 STREAMS s >", "COUNT 4 CLAIM 5", "s >"},
		{"CLAIM and NOACK", failed, "COUNT 3 CLAIM 50 NOACK", "s >"},
		{"filter and NOACK", `XGROUP CFGSET s g FILTER f.k!="1"`, "COUNT 4 NOACK", "s >"},
		{"retries", "XGROUP CFGSET s g ACK-TIMEOUT 30s; " + failed, "COUNT 4", "s >"},
		{"RATE", "XGROUP CFGSET s g RATE 6/1h", "COUNT 4", "s >"},
		{"ordered", "XGROUP DESTROY s g; XGROUP CREATE s g 0 ORDERED k; XREADGROUP GROUP g d STREAMS s >; XACK s g 3-0 1-0 2-0", "COUNT 2", "s >"},
		{"fair", "XGROUP DESTROY s g; XGROUP CREATE s g 0 FAIR k", "COUNT 3", "s >"},
		{"two streams", "COPY s t", "COUNT 2", "s t > >"},
		{"one stream twice", "PING", "COUNT 2", "s s > >"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := recallRig(t, 20)
			for line := range strings.SplitSeq(tc.before, "; ") {
				if line != "PING" && r.Do(line).IsErr() {
					t.Fatalf("%s answers %s", line, r.Show(line))
				}
			}
			r.NowMS += 10
			lost := map[string]string{}
			for session := range 2 {
				words := attempt(session, 1) + "GROUP g c " + tc.options + " STREAMS " + tc.streams
				if lost[words] = applyShown(r, "XREADGROUP "+words); !strings.Contains(lost[words], "-0") {
					t.Fatalf("%s answers %s", words, lost[words])
				}
			}
			r.Check(t)
			r = r.FromSnapshot(t)
			r.NowMS += 2000
			before := r.Show("XINFO STREAM s FULL")
			for words, want := range lost {
				if got := applyShown(r, "_XRECALL "+words); got != want {
					t.Errorf("the recall answers\n%s\nwant\n%s", got, want)
				}
			}
			if after := r.Show("XINFO STREAM s FULL"); after != before {
				t.Errorf("the recalls have changed\n%s\ninto\n%s", before, after)
			}
		})
	}
}

func TestRecallLeavesOutWhatIsTaken(t *testing.T) {
	r := recallRig(t, 9)
	words := attempt(1, 1) + "GROUP g c COUNT 5 STREAMS s >"
	applyShown(r, "XREADGROUP "+words)
	r.Do("XCLAIM s g d 0 2-0")
	r.Do("XACK s g 3-0")
	r.Do("XNACK s g FAIL IDS 1 4-0")
	wantRecalled(r, words, "1-0 5-0")
	r.Do("XCLAIM s g d 0 1-0 5-0")
	wantRecalled(r, words, "")

	words = attempt(2, 1) + "GROUP g c COUNT 2 STREAMS s >"
	applyShown(r, "XREADGROUP "+words)
	r.Do("XDEL s 6-0")
	wantRecalled(r, words, "7-0")
	r.Do("XDEL s 7-0")
	wantRecalled(r, words, "INDOUBT")
}

// To a trim, an entry that was read with NOACK is finished. If the reply was lost, the recall counts the entry as missed, and only once.
func TestRecallCountsDeletedEntriesOfNoAck(t *testing.T) {
	r := recallRig(t, 3)
	words := attempt(1, 1) + "GROUP g c NOACK STREAMS s >"
	applyShown(r, "XREADGROUP "+words)
	r.Do("XTRIM s MAXLEN 1 ACKED")
	wantRecalled(r, words, "3-0")
	r = r.FromSnapshot(t)
	wantRecalled(r, words, "3-0")
	spareRig{r}.wantMissed(2)
	r.Do("XTRIM s MAXLEN 0 ACKED")
	wantRecalled(r, words, "")
	spareRig{r}.wantMissed(3)
	r.Check(t)
}

// An attempt that comes after its recall delivers nothing, because nobody waits for its reply.
func TestRecallFencesItsAttempt(t *testing.T) {
	r := recallRig(t, 3)
	words := attempt(1, 1) + "GROUP g c STREAMS s >"
	wantRecalled(r, words, "")
	wantRecalled(r, words, "")
	if got := applyShown(r, "XREADGROUP "+words); !strings.Contains(got, "TRYAGAIN") {
		t.Errorf("the late attempt answers %s", got)
	}
	if n := r.Do("XPENDING s g").Elems[0].Int; n != 0 {
		t.Errorf("%d entries are pending", n)
	}
}

// A result that is gone makes its recall fail, but not those of later attempts.
func TestRecallKnowsWhatItHasForgotten(t *testing.T) {
	const read = "GROUP g c COUNT 1 STREAMS s >"
	r := recallRig(t, 4200)
	applyShown(r, "XREADGROUP "+attempt(1, 1)+read)
	applyShown(r, "XREADGROUP "+attempt(1, 2)+read)
	wantRecalled(r, attempt(1, 2)+read, "2-0")
	if n := strings.Count(r.Records(), "result="); n != 1 {
		t.Errorf("one session has %d results", n)
	}
	r.NowMS += 31_000
	applyShown(r, "XREADGROUP "+attempt(2, 3)+read)
	wantRecalled(r, attempt(1, 2)+read, "INDOUBT")
	wantRecalled(r, attempt(3, 4)+read, "")

	r.NowMS++
	for session := 10; session < 10+4096; session += 64 {
		var reads []string
		for i := range 64 {
			reads = append(reads, "XREADGROUP "+attempt(session+i, 5)+read)
		}
		r.Apply(statetest.Commands(reads...)...)
	}
	wantRecalled(r, attempt(2, 3)+read, "INDOUBT")
	wantRecalled(r, attempt(10, 5)+read, "4-0")
}

// The first XACK shows that a reply has arrived, so the later ones do not write a long list of IDs again.
func TestAckDropsLargeResult(t *testing.T) {
	r := recallRig(t, 300)
	r.Do("XREADGROUP GROUP g d STREAMS s >")
	r.NowMS++
	words := attempt(1, 1) + "GROUP g c CLAIM 0 STREAMS s >"
	applyShown(r, "XREADGROUP "+words)
	r.Do("XCLAIM s g d 0 7-0")
	r.Do("XACK s g 7-0")
	if n := len(strings.Fields(recalledIDs(r, words))); n != 299 {
		t.Errorf("%d entries are recalled", n)
	}
	r.Do("XACK s g 1-0")
	wantRecalled(r, words, "INDOUBT")
}

func TestResultsNeedTheirLevel(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(6)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	r.Do("XADD s 1-0 k v")
	words := attempt(1, 1) + "GROUP g c STREAMS s >"
	if got := applyShown(r, "XREADGROUP "+words); !strings.Contains(got, "1-0") || strings.Contains(r.Records(), "result=") {
		t.Errorf("the read answers %s, and leaves\n%s", got, r.Records())
	}
	if v := r.Apply(statetest.Commands("_XRECALL " + words)...)[0]; !v.IsErr() {
		t.Errorf("the recall answers %v", v)
	}
}
