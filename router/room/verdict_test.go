package room

import (
	"bytes"
	"strings"
	"testing"

	"millrace/internal/format/database"
)

// profile returns the profile of a call in database 1, whose commands are separated by semicolons.
func profile(lines string) Profile {
	var cmds [][][]byte
	for line := range strings.SplitSeq(lines, ";") {
		cmds = append(cmds, database.Number(1).Wrap(bytes.Fields([]byte(line))))
	}
	return ProfileOf(cmds)
}

var large = strings.Repeat("v", 100_000)

// examples has calls of each kind, and its verdicts at Low, Scarce and Exhausted: first without a job that is out, and then with one.
// The letters are those of the verdicts, with I for TryInShare.
var examples = [kinds]struct {
	verdicts string
	calls    []string
}{
	Internal:    {"RRR RRR", []string{"_XLOAD {p0.0}s draft " + large, "_XCHANGE s SCALE 4", "_ROOM key 0 payload"}},
	TakeAndAdd:  {"SRR SRR", []string{"RPOP q; INCR taken", "RPOP q; _EVAL source 0 context"}},
	Take:        {"ARR ARR", []string{"RPOP q", "_POP 0123456789abcdef BRPOP q 0", "LMOVE q active LEFT LEFT", "GETDEL k", "LRANGE q 0 9; LTRIM q 10 -1", "XREADGROUP GROUP g c STREAMS s >"}},
	LargeScript: {"IIR SSR", []string{"_EVAL source 0 " + large + " context"}},
	Script:      {"TTT SST", []string{"_EVAL source 0 context", "DEL k; _EVALSHA sha 0 context"}},
	Requeue:     {"SSR SSR", []string{"ZREM due job; RPUSH q job", "DEL to; SUNIONSTORE to a b", "ZREM due job; _EVAL source 0 context"}},
	Move:        {"SSR PSR", []string{"GET tries; DEL lock; ZADD retry 1 job", "HDEL unacked tag; XADD results MAXLEN 9 * f v"}},
	Derive: {"RRR SSR", []string{
		"SUNIONSTORE to a b", "ZINTERSTORE to 2 a b", "COPY a b", "RESTORE k 0 payload", "SETRANGE k 9999999 x", "APPEND k x",
		"BITFIELD k SET u8 99999999 1", "PFMERGE to a", "HSET h f v; COPY a b",
	}},
	Append:  {"TRR SSR", []string{"XADD s * f v", "XADD s MAXLEN 9 * f v", "XACK s g 1-0; XADD t * f v"}},
	Push:    {"RRR SSR", []string{"LPUSH q job", "SADD queues q; LPUSH q job", "HSET h f v; XADD s * f v"}},
	Note:    {"SRR PSR", []string{"HSET worker state idle", "SADD workers w; INCR n", "SET lock me NX PX 100", "ZADD leases XX 1 job", "ZADD delayed NX 1 " + large}},
	Cache:   {"RRR SSR", []string{"SET k v", "SETEX k 60 v; EXPIRE k 9", "SET k " + large + " NX"}},
	Store:   {"RRR PSR", []string{"ZADD retry 1 job", "HSET job data " + large, "SETEX result 60 v; PUBLISH result v"}},
	Declare: {"ARR ARR", []string{"XGROUP CREATE s g 0 MKSTREAM", "_XCHANGE s XGROUP CREATE s g 0", "_XCHANGE s CREATE 4 k"}},
	Claim:   {"AAR AAR", []string{"ZREM due job", "LREM q 1 job", "SREM set job; DEL k"}},
	Free:    {"AAA AAA", []string{"DEL q", "LLEN q; DEL q", "LTRIM q 10 -1", "ZREMRANGEBYSCORE dead 0 9", "XACK s g 1-0", "EXPIRE k 1", "_XCHANGE s DEL"}},
}

func TestKindsAndVerdicts(t *testing.T) {
	for kind, want := range examples {
		for _, lines := range want.calls {
			if p := profile(lines); p.kind() != Kind(kind) {
				t.Errorf("%.40s is of kind %d, want %d", lines, p.kind(), kind)
			}
		}
		got := ""
		for _, jobOut := range []bool{false, true} {
			for stage := Low; stage <= Exhausted; stage++ {
				got += string("RAPSTI"[Decide(Facts{stage, Kind(kind), jobOut, true, true})])
			}
			got += " "
		}
		if got != want.verdicts+" " {
			t.Errorf("kind %d: %swant %s", kind, got, want.verdicts)
		}
	}
}

// TestPromisesOfTheTable checks all combinations of facts.
func TestPromisesOfTheTable(t *testing.T) {
	runs := func(v Verdict) bool { return v == Pass || v == Share }
	for i := range int(kinds) * 3 * 8 {
		f := Facts{Kind: Kind(i / 24), Stage: Low + Stage(i/8%3), JobOut: i&1 != 0, FitsDisk: i&2 != 0, FitsShare: i&4 != 0}
		v := Decide(f)
		with := func(change func(*Facts)) Verdict { g := f; change(&g); return Decide(g) }
		takes := f.Kind == Take || f.Kind == TakeAndAdd
		adds := f.Kind < Declare && f.Kind != Take
		mayKeep := adds && !takes && f.Kind != Internal
		couldKeep := f.JobOut && f.FitsDisk && f.FitsShare && f.Stage < Exhausted
		for promise, broken := range map[string]bool{
			"a job that is out can be kept":               mayKeep && couldKeep && !runs(v),
			"taking stops before keeping":                 takes && f.Stage >= Scarce && v != Refuse,
			"workers go on at Low":                        f.Kind == Take && f.Stage == Low && v != Admit,
			"room can always be made":                     f.Kind == Free && v != Admit,
			"a call that adds is charged or tried":        adds && v == Admit,
			"nothing is charged beyond the disk":          v.charges() && (!f.FitsDisk || f.Stage == Exhausted),
			"a flood leaves the last room to others":      v.charges() && !f.FitsShare && f.Stage >= Scarce,
			"a job that is out refuses no further call":   v != Refuse && with(func(g *Facts) { g.JobOut = true }) == Refuse,
			"a fuller disk lets no further call in":       v == Refuse && with(func(g *Facts) { g.Stage = min(g.Stage+1, Exhausted) }) != Refuse,
			"a call that fits is refused only by its row": v != Refuse && with(func(g *Facts) { g.FitsDisk, g.FitsShare = true, true }) == Refuse,
		} {
			if broken {
				t.Errorf("%+v gets verdict %d, although %s", f, v, promise)
			}
		}
	}
}

func TestVerdictsOfCallsThatDoNotFit(t *testing.T) {
	for f, want := range map[Facts]Verdict{
		{Low, Store, true, true, false}:        Pass,
		{Low, Store, true, false, true}:        Refuse,
		{Low, Push, true, true, false}:         Refuse,
		{Low, Append, true, true, false}:       Try,
		{Scarce, Append, true, true, false}:    Refuse,
		{Scarce, Script, true, false, false}:   Try,
		{Low, LargeScript, true, true, false}:  Refuse,
		{Low, LargeScript, false, true, false}: Refuse,
	} {
		if got := Decide(f); got != want {
			t.Errorf("%+v: verdict %d, want %d", f, got, want)
		}
	}
}
