package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state"
	"millrace/state/generic"
	"millrace/stream/protocol"
)

// site is a cluster of two shards in memory.
type site struct {
	t      *testing.T
	mu     sync.Mutex
	db     *pebble.DB
	shards [2]*state.State
	level  uint8
	nowMS  int64
	read   int // entries that the feed has returned
	items  int // of the state, likewise

	noCounts bool                       // the feed refuses COUNTS, as below level 3
	onFeed   func(words []string) error // runs before each question
}

const half = kv.Slots / 2

func newSite(t *testing.T, active uint8) *site {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), Logger: quiet{pebble.DefaultLogger}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	s := &site{t: t, db: db, level: active, nowMS: 1_781_870_400_000}
	s.shards = [2]*state.State{state.New(0, half-1), state.New(half, kv.Slots-1)}
	for _, machine := range s.shards {
		machine.SetLevel(active)
	}
	return s
}

type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}

// call runs commands as one call in the shard of a slot.
func (s *site) call(slot uint16, commands ...[]string) []resp.Value {
	s.mu.Lock()
	defer s.mu.Unlock()
	cmds := make([][][]byte, len(commands))
	for i, words := range commands {
		for _, w := range words {
			cmds[i] = append(cmds[i], []byte(w))
		}
	}
	machine, b := s.shards[slot/half], s.db.NewIndexedBatch()
	defer b.Close()
	var replies []resp.Value
	var refusal *resp.Value
	var err error
	if c, _ := state.Lookup(cmds[0]); c.Is(command.Write) {
		replies, refusal, err = machine.Apply(pebblekv.NewBatch(b), s.nowMS, cmds)
		err = errors.Join(err, machine.Flush(pebblekv.NewBatch(b)), b.Commit(pebble.NoSync))
		machine.Committed()
	} else {
		replies, refusal, err = machine.Read(pebblekv.Reader{R: s.db}, s.nowMS, cmds)
	}
	if err != nil || refusal != nil {
		panic(fmt.Sprint(commands[0], refusal, err))
	}
	out := make([]resp.Value, len(replies))
	for i, v := range replies {
		out[i], _, _ = resp.ParseValue(resp.Encode(v, 2))
	}
	return out
}

// try runs a command in the shard of its first key, or else in all.
func (s *site) try(words ...string) (v resp.Value) {
	argv := make([][]byte, len(words))
	for i, w := range words {
		argv[i] = []byte(w)
	}
	c, _ := state.Lookup(argv)
	if keys := c.KeyIndexes(argv); len(keys) > 0 {
		return s.call(kv.Slot(argv[keys[0]]), words)[0]
	}
	s.call(0, words)
	return s.call(half, words)[0]
}

// do runs commands with semicolons between them, and returns the last reply.
func (s *site) do(format string, args ...any) (v resp.Value) {
	s.t.Helper()
	for line := range strings.SplitSeq(fmt.Sprintf(format, args...), ";") {
		if v = s.try(strings.Fields(line)...); v.IsErr() {
			s.t.Fatalf("%s: %s", line, v.Str)
		}
	}
	return v
}

// fill adds the entries from 1-0 to n-0. Their value is the name.
func (s *site) fill(name string, n int) {
	var commands [][]string
	for i := range n {
		commands = append(commands, []string{"XADD", name, fmt.Sprint(i + 1), "of", name})
	}
	for some := range slices.Chunk(commands, 2000) {
		s.call(kv.Slot([]byte(name)), some...)
	}
}

func (s *site) feed(_ context.Context, result any, words ...string) error {
	if s.onFeed != nil {
		if err := s.onFeed(words); err != nil {
			return err
		}
	}
	if s.noCounts && words[0] == "COUNTS" {
		return ErrUnserved
	}
	slot := kv.Slot([]byte(words[1]))
	if words[0] == "HEADS" {
		cursor, _ := strconv.ParseUint(words[1], 10, 64)
		slot = protocol.CursorSlot(cursor)
	}
	err := protocol.DecodeFeed(s.call(slot, question(words, s.level))[0].Str, result)
	s.mu.Lock()
	defer s.mu.Unlock()
	if page, ok := result.(*protocol.FeedEntries); ok {
		s.read += len(page.Entries)
	}
	if page, ok := result.(*protocol.StatePage); ok {
		s.items += len(page.Items(nil))
	}
	return err
}

// question returns the command with which a node answers a question of the feed.
func question(words []string, active uint8) []string {
	return append([]string{"_" + words[0]}, protocol.FeedArgs(words[0], words[1:], active)...)
}

// mirror returns the only mirror of a shard.
func (s *site) mirror(shard uint16) protocol.Mirror {
	var all []protocol.Mirror
	if err := json.Unmarshal(s.call(shard*half, []string{"_MIRRORS"})[0].Str, &all); err != nil {
		s.t.Fatal(err)
	}
	return all[0]
}

func (s *site) note(_ context.Context, shard uint32, words ...string) error {
	return refusalIn(s.call(uint16(shard)*half, words))
}

// streams returns the entries of all streams whose names have a prefix, as text.
func (s *site) streams(prefix string) map[string]string {
	all := make(map[string]string)
	for _, slot := range []uint16{0, half} {
		for _, name := range s.call(slot, []string{"SCAN", string(generic.ScanStart(slot)), "COUNT", "10000", "TYPE", "stream"})[0].Elems[1].Elems {
			if strings.HasPrefix(string(name.Str), prefix) {
				all[string(name.Str)] = admin.Plain(s.try("XRANGE", string(name.Str), "-", "+"))
			}
		}
	}
	return all
}

// link is a mirror whose rounds a test runs by hand.
type link struct {
	t        *testing.T
	from, to *site
	memories [2]memory
	counts   sourceCounts
	last     [2]*round
}

// newLink creates a mirror. words are those of _MIRROR after the cluster.
func newLink(from, to *site, prefix string, words ...string) *link {
	to.t.Helper()
	if v := to.try(append([]string{"_MIRROR", "m", "following", prefix, "host:1", "c"}, words...)...); v.IsErr() {
		to.t.Fatal(string(v.Str))
	}
	return &link{t: to.t, from: from, to: to}
}

// round runs a round in some shards, by default in both.
func (l *link) round(shards ...uint16) {
	target := &Target{
		Feed: l.to.feed, Level: func() uint8 { return l.to.level }, Note: l.to.note,
		Write: func(_ context.Context, key string, commands [][]string) ([]resp.Value, error) {
			return l.to.call(kv.Slot([]byte(key)), commands...), nil
		},
		CopyLag: func(context.Context, string) (time.Duration, bool) {
			at := earlier(l.memories[0].copied, l.memories[1].copied)
			return time.Since(at), !at.IsZero()
		},
	}
	if shards == nil {
		shards = []uint16{0, 1}
	}
	for _, i := range shards {
		part := Part{Mirror: l.to.mirror(i), Shard: uint32(i), First: i * half, Last: i*half + half - 1}
		if last := l.last[i]; last != nil && last.part.Epoch != part.Epoch { // as in Puller.follow
			l.memories[i] = memory{}
		}
		l.last[i] = &round{Target: target, memory: &l.memories[i], source: l.from.feed, part: part, covered: part.Covers, counts: &l.counts}
		l.last[i].run(l.t.Context())
	}
}

// equalSince reports whether the lag says that the mirror has followed all changes before a time.
func (l *link) equalSince(at time.Time) bool {
	return !earlier(l.memories[0].equal, l.memories[1].equal).Before(at)
}

// catchUp runs rounds until the lag says that all is copied. It calls each after every round.
func (l *link) catchUp(each ...func()) {
	l.t.Helper()
	began := time.Now()
	for i := 0; !l.equalSince(began); i++ {
		if i == 50 {
			l.t.Fatalf("the mirror does not catch up: %v, %v", l.last[0].err, l.last[1].err)
		}
		l.round()
		for _, f := range each {
			f()
		}
	}
}

// wantEqual checks that both sides have the same streams, and that Verify agrees.
func (l *link) wantEqual() {
	l.t.Helper()
	want, got := l.from.streams(""), l.to.streams("")
	for name := range got {
		if _, ok := want[name]; !ok && !strings.HasPrefix(name, protocol.Unmirrored) {
			l.t.Errorf("only the mirror has %q", name)
		}
	}
	for name := range want {
		if text, ok := got[name]; (!ok || text != want[name]) && !strings.HasPrefix(name, protocol.Unmirrored) {
			l.t.Errorf("%q is %.80q in the mirror, and %.80q at the source", name, text, want[name])
		}
	}
	for name, verdict := range l.verify() {
		if verdict != Equal && (verdict != Partly || min(l.from.level, l.to.level) >= level.MirrorsCarryState) {
			l.t.Errorf("%q is %s", name, verdict)
		}
	}
}

func (l *link) verify() map[string]string {
	l.t.Helper()
	verdicts := make(map[string]string)
	v := verifier{target: l.to.feed, source: l.from.feed, report: func(verdict, name string) { verdicts[name] = verdict }}
	if err := v.run(l.t.Context(), ""); err != nil {
		l.t.Fatal(err)
	}
	return verdicts
}

// eachLevel runs a test between two clusters at each of the levels 7, 3 and 2.
func eachLevel(t *testing.T, test func(t *testing.T, a, b *site)) {
	t.Run("level 7", func(t *testing.T) { test(t, newSite(t, level.Seven), newSite(t, level.Seven)) })
	t.Run("level 3", func(t *testing.T) { test(t, newSite(t, level.Three), newSite(t, level.Three)) })
	t.Run("level 2", func(t *testing.T) {
		a := newSite(t, 2)
		a.noCounts = true
		test(t, a, newSite(t, 2))
	})
}
