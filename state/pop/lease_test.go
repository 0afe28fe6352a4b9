package pop_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/pop"
	"millrace/state/statetest"
)

// leaseRig is a rig that runs pops as the router sends them.
type leaseRig struct {
	*statetest.Rig
	events keyspace.JobEvents
}

func newLeaseRig(t *testing.T) *leaseRig {
	r := &leaseRig{Rig: statetest.NewRig(t)}
	r.State.CountJobEvents(&r.events)
	return r
}

func ticket(n int) pop.LeaseID { return pop.LeaseID{byte(n), byte(n >> 8)} }

// pop runs a blocking pop with the ticket n, checks its reply unless want is empty, and returns its receipt.
func (r *leaseRig) pop(n int, line, want string) pop.Confirmation {
	r.T.Helper()
	v := r.Call(true, pop.Wrap(ticket(n), statetest.Argv(strings.Fields(line)...)))
	encoded, receipt := pop.Unwrap(resp.Encode(v, 2))
	reply, _, err := resp.ParseValue(encoded)
	if got := resp.Print(reply, 2); err != nil || want != "" && got != want {
		r.T.Fatalf("%s: %s, %v; want %s", line, got, err, want)
	}
	return receipt
}

func (r *leaseRig) confirm(receipts ...pop.Confirmation) int64 {
	argv := statetest.Argv("_CONFIRM")
	for _, receipt := range receipts {
		argv = append(argv, receipt)
	}
	return r.Run(argv).Int
}

func (r *leaseRig) want(line, want string) {
	r.T.Helper()
	if got := r.Show(line); got != want {
		r.T.Fatalf("%s: %s, want %s", line, got, want)
	}
}

// pass lets time pass, and proposes what a leader would. It returns the number of records.
func (r *leaseRig) pass(ms int64) (records int) {
	r.T.Helper()
	for r.NowMS += ms; ; records++ {
		argv, _, err := r.State.Overdue(r.Reader(), r.NowMS)
		if err != nil || records > 100 {
			r.T.Fatalf("after %d records: %v", records, err)
		}
		if argv == nil {
			return records
		}
		r.Run(argv)
	}
}

func (r *leaseRig) sound() {
	r.T.Helper()
	statetest.Shard{Rig: r.Rig, First: 0, Last: kv.Slots - 1}.Check()
}

// leases returns the records of leases, as the dump tool shows them.
func (r *leaseRig) leases() (lines []string) {
	r.T.Helper()
	it, err := r.Reader().Iter(kv.SlotBounds(0, kv.Slots-1))
	if err != nil {
		r.T.Fatalf("%v", err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		if line := state.PrintRecord(it.Key(), it.Value()); strings.HasPrefix(line, "lease") {
			lines = append(lines, line)
		}
	}
	return lines
}

func (r *leaseRig) noLeases() {
	r.T.Helper()
	r.sound()
	if lines := r.leases(); len(lines) > 0 {
		r.T.Fatalf("left: %q", lines)
	}
}

func TestUnconfirmedElementsReturn(t *testing.T) {
	r := newLeaseRig(t)
	r.Do("RPUSH l a b c d e f")
	r.Do("ZADD z 0.1 x 2 y inf w")
	r.pop(9, "BLPOP none{l} l 0", `["l", "a"]`)
	r.pop(8, "BLPOP l 0", `["l", "b"]`)
	got := r.pop(7, "BLPOP l 0", `["l", "c"]`)
	r.pop(6, "BRPOP l 0", `["l", "f"]`)
	r.pop(5, "BZPOPMIN z 0", `["z", "x", "0.1"]`)
	r.pop(4, "BZPOPMIN z 0", `["z", "y", "2"]`)
	r.pop(3, "BZPOPMAX z 0", `["z", "w", "inf"]`)
	r.want("_DBSIZE", ":1")
	r.Do("ZADD z 7 y")
	if first, again := r.confirm(got), r.confirm(got); first != 1 || again != 0 {
		t.Errorf("the confirmation has ended %d leases, and its repetition %d", first, again)
	}
	r.sound()
	r.State.Reset() // as after a restart
	r.pass(29_999)
	r.want("LRANGE l 0 -1", `["d", "e"]`)
	r.State.Touched()
	r.pass(1)
	r.want("LRANGE l 0 -1", `["a", "b", "d", "e", "f"]`)
	r.want("ZRANGE z 0 -1 WITHSCORES", `["x", "0.1", "y", "7", "w", "inf"]`)
	if n := r.events.Load(keyspace.PopReturned); n != 6 {
		t.Errorf("%d elements were counted", n)
	}
	r.noLeases()
}

func TestLeasesOfSeveralElements(t *testing.T) {
	r := newLeaseRig(t)
	r.Do("RPUSH l a b c d e f g")
	r.Do("ZADD z 0.1 x 2 y inf w")
	for range 2 { // a repetition takes nothing
		r.pop(1, "BLMPOP 0 2 none{l} l LEFT COUNT 2", `["l", ["a", "b"]]`)
		r.pop(2, "BLMPOP 0 1 l RIGHT COUNT 2", `["l", ["g", "f"]]`)
		r.pop(3, "BZMPOP 0 1 z MAX COUNT 9", `["z", [["w", "inf"], ["y", "2"], ["x", "0.1"]]]`)
		r.pop(4, "BLMPOP 0 1 l LEFT", `["l", ["c"]]`)
		r.State.Reset()
	}
	r.confirm(r.pop(5, "BLMPOP 0 1 l LEFT COUNT 9", `["l", ["d", "e"]]`))
	r.Do("ZADD z 7 y")
	r.sound()
	r.pass(30_000)
	r.want("LRANGE l 0 -1", `["a", "b", "c", "f", "g"]`)
	r.want("ZRANGE z 0 -1 WITHSCORES", `["x", "0.1", "y", "7", "w", "inf"]`)
	if n := r.events.Load(keyspace.PopReturned); n != 8 {
		t.Errorf("%d elements were counted", n)
	}
	r.noLeases()
}

func TestLongLeaseReturnsInOrder(t *testing.T) {
	r := newLeaseRig(t)
	argv := statetest.Argv("RPUSH", "l")
	for i := range 25_000 {
		argv = append(argv, fmt.Append(nil, i))
	}
	r.Run(argv)
	before := r.Show("LRANGE l 0 -1")
	r.pop(1, "BLMPOP 0 1 l LEFT COUNT 24999", "")
	r.want("LLEN l", ":1")
	r.pass(30_000)
	if r.Show("LRANGE l 0 -1") != before {
		t.Error("the list has changed")
	}
	r.noLeases()
}

func TestLeaseOfSeveralElementsNeedsLevelFour(t *testing.T) {
	r := newLeaseRig(t)
	r.State.SetLevel(level.Three)
	r.Do("RPUSH l a")
	r.pop(1, "BLMPOP 0 1 l LEFT", resp.Print(keyspace.ErrEarly, 2))
	r.want("LLEN l", ":1")
}

func TestRepeatedPopTakesNothing(t *testing.T) {
	r := newLeaseRig(t)
	r.Do("RPUSH l a b c d")
	for n, c := range [][2]string{{"BLPOP l 0", `["l", "a"]`}, {"BLMOVE l {l}2 LEFT LEFT 0", `"b"`}} {
		if first, again := r.pop(n, c[0], c[1]), r.pop(n, c[0], c[1]); !slices.Equal(first, again) {
			t.Errorf("%s: the receipts %x and %x", c[0], first, again)
		}
	}
	r.want("LLEN l", ":2")
	r.pass(30_000)
	r.want("LRANGE l 0 -1", `["a", "c", "d"]`)
	r.want("LRANGE {l}2 0 -1", `["b"]`)
	r.noLeases()

	// A stray attempt of a finished call takes another element. The call's receipt must not end that lease.
	receipt := r.pop(1, "BLPOP l 0", `["l", "a"]`)
	r.confirm(receipt)
	r.pop(1, "BLPOP l 0", `["l", "c"]`)
	r.confirm(receipt)
	r.pass(30_000)
	r.want("LRANGE l 0 -1", `["c", "d"]`)
}

func TestLeasesMeetOtherCommands(t *testing.T) {
	for _, c := range []struct {
		between, ask, want string
		dropped            uint64
	}{
		{"DEL l", "LRANGE l 0 -1", `["a"]`, 0},
		{"PEXPIRE l 1000", "PTTL l", ":-1", 0},
		{"RENAME l {l}2", "LRANGE l 0 -1", `["a"]`, 0},
		{"SET l v", "GET l", `"v"`, 1},
		{"DEL l; _MIRROR m following l host:1 c", "EXISTS l", ":0", 1},
		{"_FLUSH", "EXISTS l", ":0", 0},
		{"DEL l; _FLUSH", "EXISTS l", ":0", 0},
	} {
		t.Run(c.between, func(t *testing.T) {
			r := newLeaseRig(t)
			r.Do("RPUSH l a b")
			r.pop(1, "BLPOP l 0", "")
			for line := range strings.SplitSeq(c.between, ";") {
				r.Do(line)
			}
			r.sound()
			r.pass(30_000)
			r.want(c.ask, c.want)
			if n := r.events.Load(keyspace.PopDropped); n != c.dropped {
				t.Errorf("%d elements were dropped", n)
			}
			r.noLeases()
		})
	}
}

// The first section of a shard has keys that _FLUSH must spare, so its leases are deleted by a range of their own.
func TestFlushOfLeasesInFirstSection(t *testing.T) {
	r := newLeaseRig(t)
	key := "k"
	for i := 0; kv.Slot([]byte(key)) >= kv.SectionSlots; i++ {
		key = fmt.Sprint("k", i)
	}
	r.Do("RPUSH " + key + " a")
	r.pop(1, "BLPOP "+key+" 0", "")
	r.Do("_FLUSH")
	r.noLeases()
}

func TestPopLeaseSetting(t *testing.T) {
	r := newLeaseRig(t)
	r.Do("RPUSH l a b")
	r.want("_SETTING pop-lease 0", "+OK")
	r.State.Reset()
	if receipt := r.pop(1, "BLPOP l 0", `["l", "a"]`); len(receipt) > 0 {
		t.Errorf("the receipt %x", receipt)
	}
	r.noLeases()
	r.want("_SETTING pop-lease 2m", "+OK")
	r.pop(2, "BLPOP l 0", `["l", "b"]`)
	r.pass(119_999)
	r.want("LLEN l", ":0")
	r.pass(1)
	r.want("LLEN l", ":1")

	old := statetest.NewRig(t)
	old.State.SetLevel(2)
	if v := old.Do("_SETTING pop-lease 5"); !strings.Contains(string(v.Str), "level 3") {
		t.Errorf("at level 2: %s", v.Str)
	}
}

func TestLeasesAcrossSnapshot(t *testing.T) {
	r := newLeaseRig(t)
	r.Do("RPUSH l a b c")
	r.pop(1, "BLPOP l 0", `["l", "a"]`)
	got := r.pop(2, "BLPOP l 0", `["l", "b"]`)
	replica := &leaseRig{Rig: r.FromSnapshot(t)}
	replica.pop(1, "BLPOP l 0", `["l", "a"]`)
	if n := replica.confirm(got); n != 1 {
		t.Errorf("%d leases were confirmed", n)
	}
	replica.pass(30_000)
	replica.want("LRANGE l 0 -1", `["a", "c"]`)
	replica.noLeases()
}

// Many leases return in several records, each in the heir that has its key.
func TestLeasesAcrossSplit(t *testing.T) {
	r := newLeaseRig(t)
	const keys = 1200
	var receipts []pop.Confirmation
	for i := range keys {
		r.Do(fmt.Sprintf("RPUSH k%d v", i))
		receipts = append(receipts, r.pop(i, fmt.Sprintf("BLPOP k%d 0", i), ""))
	}
	left, right := statetest.Shard{Rig: r.Rig, First: 0, Last: kv.Slots - 1}.Split(kv.Slots / 2)
	back := int64(0)
	for _, h := range []statetest.Shard{left, right} {
		h.Check()
		heir := &leaseRig{Rig: h.Rig}
		mine := slices.DeleteFunc(slices.Clone(receipts), func(r pop.Confirmation) bool { return r.Slot() < h.First || r.Slot() > h.Last })
		if n := heir.confirm(mine[:100]...); n != 100 {
			t.Errorf("%d leases were confirmed", n)
		}
		if records := heir.pass(30_000); records < 2 {
			t.Errorf("%d leases have returned in %d records", len(mine), records)
		}
		back += heir.Do("_DBSIZE").Int
		h.Check()
	}
	if back != keys-200 || len(r.leases()) > 0 {
		t.Errorf("%d elements have returned, and %d records are left", back, len(r.leases()))
	}
}

func TestCheckFindsDamagedLeases(t *testing.T) {
	for _, tag := range []byte{kv.SystemLease, kv.SystemLeaseTime} {
		r := newLeaseRig(t)
		r.NowMS = 1000
		r.Do("RPUSH l a")
		r.pop(1, "BRPOP l 0", "")
		if lines := r.leases(); len(lines) != 2 || !strings.HasSuffix(lines[0], `right key="l" element="a" score=0`) || !strings.Contains(lines[1], " 31000 #") {
			t.Fatalf("the dump shows %q", lines)
		}
		home := kv.SectionSlot(0, kv.Slot([]byte("l")))
		if err := r.DB.DeleteRange(kv.SystemKey(home, tag), kv.SystemKey(home, tag+1), nil); err != nil {
			t.Fatal(err)
		}
		if state.Check(r.Reader(), 0, kv.Slots-1) == nil {
			t.Errorf("the key %c is not missed", tag)
		}
	}
}

func FuzzParsePop(f *testing.F) {
	for _, line := range []string{"BLPOP a b 0.1", "BLMOVE a b LEFT RIGHT 0", "BRPOPLPUSH a b 1e3", "BZPOPMAX z inf"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		argv := statetest.Argv(strings.Split(line, " ")...)
		p, refusal := pop.Parse(argv)
		if refusal != nil {
			return
		}
		wrapped := pop.Wrap(ticket(1), argv)
		c, _ := state.Lookup(argv)
		outer, _ := state.Lookup(wrapped)
		if got, want := len(outer.KeyIndexes(wrapped)), len(c.KeyIndexes(argv)); p.TimeoutMS < 0 || len(p.Sources) == 0 || got != want {
			t.Errorf("%+v has %d keys, want %d", p, got, want)
		}
	})
}

// FLUSHDB removes all leases of its database and no others, also while a database has nothing but leases.
func TestLeasesOfDatabases(t *testing.T) {
	r := newLeaseRig(t)
	in := func(db database.Number, words ...string) resp.Value {
		return r.Call(true, db.Wrap(statetest.Argv(words...)))
	}
	lease := func(db database.Number, n int) {
		key, id := string(db.Key([]byte("l"))), ticket(n)
		in(db, "RPUSH", key, "a")
		if got := resp.Print(in(db, "_POP", string(id[:]), "BLPOP", key, "0").Elems[1], 2); got != `["l", "a"]` {
			t.Fatalf("database %d: %s", db, got)
		}
	}
	flush := func(db database.Number) {
		for cursor := in(db, "_FLUSHDB", "0").Int; cursor != 0; {
			cursor = in(db, "_FLUSHDB", fmt.Sprint(cursor)).Int
		}
		r.sound()
	}
	lease(0, 0)
	lease(2, 0)
	for n := range 1100 {
		lease(1, n)
	}
	flush(1)
	flush(0)
	if lines := r.leases(); len(lines) != 2 || !strings.Contains(lines[0], "db=2") {
		t.Fatalf("%d records are left", len(lines))
	}
	r.pass(30_000)
	r.want("LLEN {millrace-db-2}l", ":1")
}
