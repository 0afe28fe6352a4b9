package test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/internal/store"
)

// partitioned creates a stream with n partitions by the field k, whose names are {p0.0}name and so on. Of 2 or 4
// partitions, the key "d" belongs to partition 0, and "b" to partition 1; "e" belongs to 0 of 2, and to 2 of 4.
func partitioned(r *statetest.Rig, name string, n int) *partition.Layout {
	r.T.Helper()
	l := &partition.Layout{Name: []byte(name), Field: []byte("k"), Version: 1, Salts: make([]uint32, n)}
	r.Commit(func(b kv.Batch) error { return CreatePartitioned(inCall(r.State, b, 0), l) })
	return l
}

func setPart(r *statetest.Rig, name string, l *partition.Layout, phase store.PartPhase) {
	r.T.Helper()
	r.Commit(func(b kv.Batch) error { return SetPart(inCall(r.State, b, r.NowMS), []byte(name), l, phase) })
}

// doubled returns the layout after a SCALE of l to twice its partitions.
func doubled(l *partition.Layout) *partition.Layout {
	next := *l
	next.Version, next.Salts, next.Earlier = l.Version+1, make([]uint32, 2*l.Len()), append(slices.Clone(l.Earlier), l.Len())
	return &next
}

// stampedWords returns the words of a line. A first word such as @1.2 stands for an envelope with this number and version.
func stampedWords(line string) [][]byte {
	argv := statetest.Argv(strings.Fields(line)...)
	var s partition.Stamp
	if n, _ := fmt.Sscanf(string(argv[0]), "@%d.%d", &s.Number, &s.Version); n == 2 {
		return s.Wrap(argv[1:])
	}
	return argv
}

// showRedirect prints a reply, and a redirect as its kind, name, version and number of partitions.
func showRedirect(v resp.Value) string {
	re := partition.RedirectIn(resp.Encode(v, 2))
	if re == nil {
		return resp.Print(v, 2)
	}
	return fmt.Sprintf("%s %s v%d n%d", map[bool]string{false: "redirect", true: "busy"}[re.Busy], re.Layout.Name, re.Layout.Version, re.Layout.Len())
}

// expectLines runs lines of the form "command => the beginning of its reply", and then checks the state.
func expectLines(r *statetest.Rig, script string) {
	r.T.Helper()
	for line := range strings.Lines(strings.TrimSpace(script)) {
		words, want, _ := strings.Cut(strings.TrimSpace(line), " => ")
		if got := showRedirect(r.Run(stampedWords(words))); !strings.HasPrefix(got, want) {
			r.T.Fatalf("%s: got %s, want %s", words, got, want)
		}
	}
	if err := state.Check(r.Reader(), 0, kv.Slots-1); err != nil {
		r.T.Fatal(err)
	}
}

func TestRootAnswersOrRedirects(t *testing.T) {
	r := statetest.NewRig(t)
	partitioned(r, "s", 2)
	r.Do("XADD plain 1-1 f v")
	r.Do("XGROUP CREATE plain g 0")
	r.Do("SET {s}a v")
	payload := r.Do("DUMP plain").Str
	before := r.Records()
	for _, line := range []string{
		"XADD s * k d", "XLEN s", "XRANGE s - +", "XREAD STREAMS plain s 0 0", "XREADGROUP GROUP g c STREAMS plain s > >", "XACK s g 1-1", "XINFO STREAM s",
		"XGROUP CREATE s g 0", "XCFGSET s TRIM-MAXLEN 1", "DEL plain s", "UNLINK s", "MEMORY USAGE s", "XSCHED LIST s", "XREPLAY plain s IDS 1 1-1", "_XLASTID s",
	} {
		expectLines(r, line+" => redirect s v1 n2")
	}
	expectLines(r, `
		TYPE s => +stream
		EXISTS s plain => :2
		TTL s => :-1
		PERSIST s => :0
		GET s => -WRONGTYPE
		HSET s f v => -WRONGTYPE
		SET s v GET => -WRONGTYPE
		SET s v NX => $-1
		MSETNX s v => :0
		RENAMENX {s}a s => :0
		SET s v => -ERR SET is not supported on a partitioned stream
		MSET a v s v => -ERR MSET is not supported
		MSETEX 1 s v => -ERR MSETEX is not supported
		SETEX s 9 v => -ERR SETEX is not supported
		DELEX s => -ERR DELEX is not supported
		PEXPIRE s 9 => -ERR PEXPIRE is not supported
		RENAME s {s}t => -ERR RENAME is not supported
		RENAME {s}a s => -ERR RENAME is not supported
		COPY s {s}t => -ERR COPY is not supported
		COPY {s}a s REPLACE => -ERR COPY is not supported
		DUMP s => -ERR DUMP is not supported
		_MODIFIED s => -ERR WATCH is not supported
		XFENCE s => -ERR XFENCE is not supported
		XSETID s 9-9 => -ERR XSETID is not supported
		XIDMPRECORD s p i 1-1 => -ERR XIDMPRECORD is not supported
		XSCHED SET s n EVERY 1s * k d => -ERR XSCHED SET is not supported
		XACKADD plain g c IDS 1 1-1 ADD s * FIELDS 1 k d => -ERR XACKADD is not supported
		XACKADD plain g c IDS 1 1-1 ADD {p0.0}s * FIELDS 1 k d => -ERR XACKADD is not supported
		XGROUP CFGSET {s}jobs g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER s => -BUSYKEY
		XGROUP CFGSET {p0.0}jobs g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER {p0.0}s => -BUSYKEY
		DEL {p0.0}s => -WRONGPART DEL
		SET {p0.0}s v => -WRONGPART SET
		EXPIRE {p0.0}s 1 => -WRONGPART EXPIRE
		RENAME {p0.0}s t => -WRONGPART RENAME
		COPY plain {p0.0}s REPLACE => -WRONGPART COPY
		COPY {p0.0}s t => -ERR COPY is not supported
		XGROUP CREATE {p0.0}s g 0 => -WRONGPART XGROUP CREATE
		XCFGSET {p0.0}s TRIM-MAXLEN 1 => -WRONGPART XCFGSET
		XADD {p0.0}s * k b => -WRONGPART
		XADD {p0.0}s 5-0 k d => -ERR a partitioned stream takes only * as ID
		@1.1 XADD {p0.0}s 5-* k d => -ERR a partitioned stream takes only * as ID
		@1.1 XADD {p0.0}s IFLAST 0-0 * k d => -ERR IFLAST is not supported
		@1.1 XADD {p0.0}s FENCE 1 * k d => -ERR FENCE is not supported`)
	for name, want := range map[string]string{"s": "-ERR RESTORE is not supported", "{p0.0}s": "-WRONGPART"} {
		if got := resp.Print(r.Run(statetest.Argv("RESTORE", name, "0", string(payload), "REPLACE")), 2); !strings.HasPrefix(got, want) {
			t.Errorf("RESTORE over %s: %s", name, got)
		}
	}
	if after := r.Records(); after != before {
		t.Errorf("refusals have changed the state from\n%s\nto\n%s", before, after)
	}
}

func TestEnvelopeChecksItsStamp(t *testing.T) {
	r := statetest.NewRig(t)
	l := partitioned(r, "s", 2)
	expectLines(r, `
		XADD plain 1-1 f v => "1-1"
		@1.1 XADD {p0.0}s IDMP p 1 * k e => "1000000-0"
		@1.1 XLEN {p0.0}s => :1
		@1.2 XLEN {p0.0}s => redirect s v1 n2
		@9.1 XADD {p0.0}s * k d => redirect s v1 n2
		@9.0 XADD {p0.0}s * k d => redirect s v1 n2
		@1.1 XADD {p2.0}s * k e => redirect s v0 n0
		@1.1 XADD s * k d => redirect s v1 n2
		@1.1 XREAD STREAMS {p0.0}s plain 0 0 => redirect plain v0 n0
		@1.1 XPENDING {p1.0}s g => -NOGROUP No such key 's' or
		@1.1 XREADGROUP GROUP g c STREAMS {p1.0}s > => -NOGROUP No such key 's' or
		XPENDING {p1.0}s g => -NOGROUP No such key '{p1.0}s' or
		@1.1 _XLAYOUT s => [
		_XLAYOUT {p0.0}s => $-1
		_XLAYOUT plain => $-1`)
	setPart(r, "{p0.0}s", doubled(l), store.PhaseReady)
	setPart(r, "{p1.0}s", l, store.PhaseClosed)
	setPart(r, "s", l, store.PhaseClosed)
	expectLines(r, `
		@1.1 XADD {p0.0}s * k d => redirect s v2 n4
		@1.0 XADD {p0.0}s * k d => "1000000-1000"
		@1.0 XADD {p0.0}s * k e => redirect s v2 n4
		@1.0 XADD {p0.0}s IDMP p 1 * k e => "1000000-0"
		@1.1 XLEN {p1.0}s => busy s v1 n2
		XLEN {p1.0}s => -TRYAGAIN
		XADD {p1.0}s * k b => -TRYAGAIN
		XLEN s => busy s v1 n2
		_XLAYOUT s => busy s v1 n2
		TYPE s => +stream`)
	for changing, phase := range []store.PartPhase{store.PhaseReady, store.PhaseChanging} {
		setPart(r, "s", l, phase)
		if v := r.Do("_XLAYOUT s"); string(v.Elems[0].Str) != string(l.Append(nil)) || v.Elems[1].Int != int64(changing) {
			t.Errorf("_XLAYOUT in phase %d: %v", phase, v)
		}
	}
}

func TestRedirectRefusesTheWholeCall(t *testing.T) {
	r := statetest.NewRig(t)
	partitioned(r, "s", 2)
	r.State.Reset() // the need for the check must be stored
	before := r.Records()
	for _, last := range []string{"XADD s * k d", "@1.2 XADD {p0.0}s * k d"} {
		if got := r.Apply(stampedWords("SET a 1"), stampedWords(last)); showRedirect(got[0]) != "redirect s v1 n2" || r.Records() != before {
			t.Errorf("%s: %v, or the state has changed", last, got)
		}
	}
	_, refusal, err := r.State.Read(r.Reader(), r.NowMS, [][][]byte{stampedWords("GET a"), stampedWords("XLEN s")})
	if err != nil || refusal == nil || showRedirect(*refusal) != "redirect s v1 n2" {
		t.Errorf("a reading transaction: %v, %v", refusal, err)
	}
	got := r.Apply(stampedWords("SET s 1"), stampedWords("@1.1 XADD {p1.0}s * k b"))
	if !got[0].IsErr() || string(got[1].Str) != "1000000-1" {
		t.Errorf("a refusal of one command: %v", got)
	}
}

func TestBlockedCallsSeeRedirects(t *testing.T) {
	r := statetest.NewRig(t)
	ready := func(b *state.Blocked) bool {
		t.Helper()
		ok, err := b.Ready(r.Reader(), r.NowMS)
		if err != nil {
			t.Fatal(err)
		}
		return ok
	}
	stock := func(b *state.Blocked) int {
		t.Helper()
		group, _, _ := b.Takes()
		n, err := r.State.Stock(r.Reader(), r.NowMS, b.Keys()[0], group)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	wantRedirect := func(b *state.Blocked, want string) {
		t.Helper()
		names, _ := r.State.Touched()
		touched := slices.ContainsFunc(names, func(name []byte) bool { return string(name) == string(b.Keys()[0]) })
		if v, err := b.Read(r.Reader(), r.NowMS, nil); !touched || !ready(b) || err != nil || showRedirect(v) != want {
			t.Errorf("touched %v, ready %v, reply %v, %v; want %s", touched, ready(b), v, err, want)
		}
	}
	early := r.State.Block(stampedWords("XREAD BLOCK 0 STREAMS s 0"))
	if ready(early) {
		t.Error("ready on a missing name")
	}
	l := partitioned(r, "s", 2)
	wantRedirect(early, "redirect s v1 n2")

	expectLines(r, "@1.1 XGROUP CREATE {p0.0}s g 0 => +OK")
	reader, taker := r.State.Block(stampedWords("@1.1 XREAD BLOCK 0 STREAMS {p0.0}s 0")), r.State.Block(stampedWords("@1.1 XREADGROUP GROUP g c BLOCK 0 STREAMS {p0.0}s >"))
	if ready(reader) || ready(taker) || stock(taker) != 0 {
		t.Error("ready on an empty partition")
	}
	r.State.Touched()
	setPart(r, "{p0.0}s", doubled(l), store.PhaseReady)
	wantRedirect(reader, "redirect s v2 n4")
	if !ready(taker) || stock(taker) != math.MaxInt32 {
		t.Errorf("a taker with a stale stamp: ready %v, stock %d", ready(taker), stock(taker))
	}
	expectLines(r, `@1.2 XADD {p0.0}s * k d => "1000000-0"`)
	if n := stock(r.State.Block(stampedWords("@1.2 XREADGROUP GROUP g c NOACK BLOCK 0 STREAMS {p0.0}s >"))); n != 1 {
		t.Errorf("the stock of a taker with the new stamp is %d", n)
	}
}

func TestEnvelopesAreTransparent(t *testing.T) {
	r := statetest.NewRig(t)
	partitioned(r, "s", 2)
	add := stampedWords("@1.1 XADD {p0.0}s * k d")
	if s := r.State; string(s.Key(add)) != "{p0.0}s" || string(s.Adds(add)) != "{p0.0}s" || !s.IsAck(stampedWords("@1.1 XACK s g 1")) || !state.Knows(add) {
		t.Error("the command in an envelope is not recognized")
	}
	for _, argv := range [][][]byte{stampedWords("@1.1 NOSUCH s"), statetest.Argv("_PART", "\xff", "XLEN", "s"), (partition.Stamp{}).Wrap(add)} {
		if state.Knows(argv) {
			t.Errorf("a record may hold %q", argv)
		}
	}
	r.Commit(func(b kv.Batch) error {
		r.State.BeginRecord()
		for range 3 {
			if _, _, err := r.State.Apply(b, r.NowMS, [][][]byte{add}); err != nil {
				return err
			}
		}
		return r.State.EndRecord(b)
	})
	if got := r.Records(); strings.Count(got, "\nblock ") != 1 || strings.Contains(got, "\nentry ") {
		t.Errorf("the entries of a record are not in one block:\n%s", got)
	}
}

// The key check must not cost the other streams of a shard any allocation.
func TestKeyCheckIsFreeForOrdinaryStreams(t *testing.T) {
	allocations := func(withPartitions bool) float64 {
		s, b := state.New(0, kv.Slots-1), statetest.NewMemKV()
		if withPartitions {
			if err := CreatePartitioned(inCall(s, b, 0), fuzzLayout()); err != nil {
				t.Fatal(err)
			}
		}
		applyOne(t, s, b, 1, stampedWords("XGROUP CREATE plain g $ MKSTREAM"))
		calls := [][][][]byte{{stampedWords("XADD plain 0-1 f v")}, {stampedWords("XREADGROUP GROUP g c STREAMS plain >")}, {stampedWords("XACK plain g 0-1")}}
		return testing.AllocsPerRun(20, func() {
			for _, cmds := range calls {
				s.Apply(b, 1, cmds)
			}
		})
	}
	if without, with := allocations(false), allocations(true); with != without {
		t.Errorf("%v allocations beside partitions, %v without", with, without)
	}
}

// A program with direct access goes on after a DEL. No reader of the stream would see an ordinary one under its name.
func TestNoStreamIsCreatedUnderAPartitionsName(t *testing.T) {
	const name = "{p0.0}s"
	for _, line := range []string{
		"XADD {p0.0}s * k d",
		"XADD {p0.0}s IDMP p 1 DELAY 10 * k d",
		"XGROUP CREATE {p0.0}s g $ MKSTREAM",
		"XFENCE {p0.0}s",
		"XSCHED SET {p0.0}s n EVERY 1s * k d",
		"XACKADD {p0.0}:in g c IDS 1 1-1 ADD {p0.0}s * FIELDS 1 k d",
	} {
		for _, at := range []uint8{level.PartitionNamesAreKept - 1, level.PartitionNamesAreKept} {
			r := statetest.NewRig(t)
			r.State.SetLevel(at)
			partitioned(r, "s", 2)
			expectLines(r, `
				@1.1 DEL {p0.0}s => :1
				XADD {p0.0}:in 1-1 f v => "1-1"
				XGROUP CREATE {p0.0}:in g 0 => +OK
				XREADGROUP GROUP g c STREAMS {p0.0}:in > => [`)
			before := r.Records()
			got := r.Show(line)
			refused := strings.HasPrefix(got, "-WRONGPART ") && r.Records() == before
			created := r.Do("EXISTS "+name).Int == 1
			if wantRefusal := at >= level.PartitionNamesAreKept; refused != wantRefusal || created == wantRefusal {
				t.Errorf("%s at level %d: %s", line, at, got)
			}
		}
	}
}

func TestOrdinaryStreamsWithNamesLikePartitions(t *testing.T) {
	r := statetest.NewRig(t)
	for _, name := range []string{"{p1}s", "{p1.2}", "{p1.2}:s", "{p1.02}s", "{p1.2.3}s", "{p257.2}s", "{product.2}s", "s{p1.2}s"} {
		expectLines(r, "XADD "+name+` * k d => "1000000-0"`)
	}
	expectLines(r, `
		XADD {p1.2}a NOMKSTREAM * k d => $-1
		XADD {p1.2}a 1-1 k d => "1-1"
		XADD {p1.2}a * k d => "1000000-0"
		XGROUP CREATE {p1.2}a g 0 MKSTREAM => +OK
		XGROUP CREATE {p1.2}b g 0 MKSTREAM ENTRIESREAD -1 => +OK
		COPY {p1.2}a {p1.2}c => :1
		RENAME {p1.2}c {p1.2}d => +OK
		SET {p1.2}e v => +OK`)
	if v := r.Run(statetest.Argv("RESTORE", "{p1.2}f", "0", string(r.Do("DUMP {p1.2}a").Str))); v.IsErr() {
		t.Errorf("RESTORE: %s", v.Str)
	}
	expectLines(r, "_MIRROR m following p from cluster TAGGED => +OK")
	got := r.Apply(stampedWords(fmt.Sprintf("_MIRRORED {p1.2}g %d 0-0 7", r.NowMS)), stampedWords("XADD {p1.2}g 1-1 k d"))
	if string(got[1].Str) != "1-1" {
		t.Errorf("a mirror: %v", got)
	}
}
