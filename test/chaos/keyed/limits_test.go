package keyed

import (
	"strings"
	"testing"
	"time"

	"millrace/test/chaos/check"
)

func TestLimited(t *testing.T) {
	type step func(*Limited)
	// entries reads "a1 b2" as the entries 1-0 of the key a and 2-0 of the key b.
	entries := func(text string) (all []Entry) {
		for word := range strings.FieldsSeq(text) {
			all = append(all, Entry{ID: check.ID{MS: uint64(word[1] - '0')}, Key: word[:1]})
		}
		return all
	}
	call := func(text string, sentMS, answeredMS int) step {
		sent, answered := time.Duration(sentMS)*time.Millisecond, time.Duration(answeredMS)*time.Millisecond
		return func(g *Limited) { g.Delivered(entries(text), sent, answered) }
	}
	got := func(text string) step { return call(text, 0, 0) }
	ack := func(text string) step { return func(g *Limited) { g.Acking(entries(text)) } }
	added := func(g *Limited) { g.Added(check.ID{MS: 1}, "a") }
	rate, pending, fair := Limits{Rate: 2, Period: time.Second}, Limits{MaxPending: 2}, Limits{KeyPending: 2}
	timed := Limits{MaxPending: 2, AckTimeout: time.Second}
	for _, c := range []struct {
		name    string
		limits  Limits
		steps   []step
		broken  string
		reached int
	}{
		{"two rounds", rate, []step{call("a1 a2", 0, 10), call("a3 a4", 900, 1000)}, "", 2},
		{"a round ends early", rate, []step{call("a1 a2", 0, 10), call("a3", 900, 940)}, "R1", 1},
		{"within the tolerance", rate, []step{call("a1 a2", 0, 10), call("a3", 900, 950)}, "", 1},
		{"too many in one call", rate, []step{call("a1 a2 a3", 0, 10)}, "R1", 0},
		{"a retry counts", rate, []step{call("a1 a2", 0, 10), call("a1", 500, 510)}, "R1", 1},
		{"a late reply", rate, []step{call("a3 a4", 1000, 1010), call("a1 a2", 0, 1020)}, "", 2},
		{"recorded out of order", rate, []step{call("a3 a4", 1000, 1010), call("a1 a2", 0, 10)}, "", 2},
		{"RATE OFF", rate, []step{got("a1"), (*Limited).EndRate, got("a2 a3")}, "", 0},
		{"an XACK makes room", pending, []step{got("a1 b2"), ack("a1"), got("c3")}, "", 2},
		{"too many pending", pending, []step{got("a1 b2"), got("c3")}, "R2", 1},
		{"a claim takes no room", pending, []step{got("a1 b2"), got("a1")}, "", 2},
		{"a timeout makes room", timed, []step{got("a1 b2"), call("c3", 990, 1000)}, "", 1},
		{"room before the timeout", timed, []step{got("a1 b2"), call("c3", 890, 900)}, "R2", 1},
		{"a retry needs room", timed, []step{got("a1"), call("b2 c3", 990, 1000), call("a1", 1010, 1020)}, "R2", 1},
		{"a reply after the XACK", pending, []step{got("a1"), ack("a1"), got("b2 c3"), got("a1")}, "", 1},
		{"keys count apart", fair, []step{got("a1 a2 b3"), ack("a1"), got("a4")}, "", 2},
		{"too many of a key", fair, []step{got("a1 a2 b3"), ack("b3"), got("a4")}, "R2", 1},
		{"delivered", pending, []step{added, got("a1"), (*Limited).Drained}, "", 0},
		{"delivered before XADD answers", pending, []step{got("a1"), added, (*Limited).Drained}, "", 0},
		{"never delivered", pending, []step{added, got("a2"), (*Limited).Drained}, "G1", 0},
	} {
		problems, tally := check.NewProblems(), &Tally{}
		g := NewLimited("g", c.limits, problems, tally)
		for _, s := range c.steps {
			s(g)
		}
		broken := ""
		kept, _ := problems.All()
		for _, p := range kept {
			broken += p.Invariant
		}
		n := tally.Counts()
		if reached := n[SawRate] + n[SawMaxPending] + n[SawKeyPending]; broken != c.broken || reached != c.reached {
			t.Errorf("%s: %v, and the limit was reached %d times; want %q and %d", c.name, kept, reached, c.broken, c.reached)
		}
	}
}
