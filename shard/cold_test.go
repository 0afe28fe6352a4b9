package shard

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/stream/streamid"
)

// startColdCodecs makes package cold set up its compressor and decompressor. Each makes a channel at its first use and
// keeps it, so that use must not be in the bubble of a test.
func startColdCodecs() {
	var b cold.Builder
	b.Add(streamid.ID{MS: 1}, make([]byte, 1<<10))
	stored, row, err := new(cold.Sealer).Seal(b.Finish())
	if err == nil {
		_, err = cold.Ref{Row: row}.Decode(stored)
	}
	if err != nil {
		panic(err)
	}
}

// memBucket is a ColdStore in memory.
type memBucket struct {
	mu         sync.Mutex
	blocks     map[cold.Ref][]byte
	stalled    chan struct{} // requests wait until it is closed; nil: they do not
	waiting    int
	requests   int
	prefetched int
	decoded    map[cold.Ref]*cold.Block // in memory
}

func (b *memBucket) with(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *memBucket) Stored(ctx context.Context, ref cold.Ref) (stored []byte, err error) {
	var stalled chan struct{}
	b.with(func() { stalled, stored, b.requests, b.waiting = b.stalled, b.blocks[ref], b.requests+1, b.waiting+1 })
	defer b.with(func() { b.waiting-- })
	if stalled != nil {
		select {
		case <-stalled:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if stored == nil {
		return nil, &cold.Lost{Ref: ref, Cause: errors.New("it is missing")}
	}
	return stored, nil
}

func (b *memBucket) Fetch(ctx context.Context, ref cold.Ref) (*cold.Block, error) {
	stored, err := b.Stored(ctx, ref)
	if err != nil {
		return nil, err
	}
	return ref.Decode(stored)
}

func (b *memBucket) Decoded(ref cold.Ref) (block *cold.Block) {
	b.with(func() { block = b.decoded[ref] })
	return block
}

func (b *memBucket) Prefetch(refs []cold.Ref) { b.with(func() { b.prefetched += len(refs) }) }

// stall makes requests wait until resume is called.
func (b *memBucket) stall() (resume func()) {
	stalled := make(chan struct{})
	b.with(func() { b.stalled = stalled })
	return func() { close(stalled) }
}

func (b *memBucket) awaitWaiting(t *testing.T, n int) {
	t.Helper()
	waitFor(t, fmt.Sprint(n, " requests"), func() (ok bool) {
		b.with(func() { ok = b.waiting == n })
		return ok
	})
}

// coldShard is a leader whose stream s has the entries 1-0 to 200-0, of 16 KiB each. At least the first 150 are cold, in
// blocks of 15. The group g has read none of them.
type coldShard struct {
	*testNode
	t       *testing.T
	cluster *testCluster
	bucket  *memBucket
	refs    []cold.Ref
	all     string // the reply to XRANGE s - + before the upload
}

func newColdShard(t *testing.T, tune func(*Config), ids ...string) *coldShard {
	s := &coldShard{t: t, cluster: newStreamCluster(t, ids...), bucket: &memBucket{blocks: map[cold.Ref][]byte{}}}
	base := s.cluster.tune
	s.cluster.tune = func(id string, cfg *Config) {
		base(id, cfg)
		cfg.Cold, cfg.Level = s.bucket, func() uint8 { return level.Three }
		if cfg.Limits = (Limits{MaxCallBytes: 64 << 10}); tune != nil { // less than a block
			tune(cfg)
		}
	}
	s.cluster.startAll()
	s.testNode = s.cluster.leader()
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 16<<10)
	for i := range 200 {
		_, _ = random.Read(value)
		s.mustDo(t, call.Write, "XADD", "s", fmt.Sprint(i+1), "f", string(value))
	}
	s.want(call.Write, "XGROUP CREATE s g 0", "+OK")
	s.all = s.mustDo(t, call.Read, "XRANGE", "s", "-", "+")
	s.want(call.Write, "XCFGSET s LOCAL-MAXBYTES 1048576", "+OK")
	s.upload()
	return s
}

// upload does the keeper's work once.
func (s *coldShard) upload() {
	must := func(err error) {
		if err != nil {
			s.t.Fatal(err)
		}
	}
	do := func(kind call.Kind, argv [][]byte) resp.Value {
		reply, err := await(s.t, s.send(kind, 0, argv))
		must(err)
		v, _, err := resp.ParseValue([]byte(reply))
		must(err)
		return v
	}
	name, segment := []byte("s"), cold.Segment{Object: "cluster/one"}
	var u *cold.Upload
	waitFor(s.t, "an upload", func() bool {
		var err error
		u, err = cold.ParseBegin(do(call.Write, cold.BeginCommand(name, segment.Object, 1000)))
		must(err)
		return u != nil
	})
	var blocks [][]byte
	for page := (cold.Page{Next: u.From}); page.Next != (streamid.ID{}) || blocks == nil; {
		var err error
		page, err = cold.ParsePage(do(call.Read, cold.ReadCommand(name, segment.Object, page.Next)))
		must(err)
		for _, plain := range page.Blocks {
			stored, row, err := new(cold.Sealer).Seal(plain)
			must(err)
			blocks, segment.Rows = append(blocks, stored), append(segment.Rows, row)
		}
	}
	s.refs = segment.Refs()
	for i, ref := range s.refs {
		s.bucket.blocks[ref] = blocks[i]
	}
	if ok, err := cold.ParseCommit(do(call.Write, cold.CommitCommand(name, segment.Object, segment.Rows))); !ok || len(s.refs) < 10 {
		s.t.Fatalf("commit of %d blocks: %v, %v", len(s.refs), ok, err)
	}
}

func (s *coldShard) send(kind call.Kind, blockMS uint64, cmds ...[][]byte) <-chan call.Result {
	c, done := newCall(kind, s.shard.leads())
	c.Cmds, c.BlockMS = cmds, blockMS
	s.shard.Submit(c)
	return done
}

func (s *coldShard) start(kind call.Kind, line string) <-chan call.Result {
	return s.send(kind, 0, words(strings.Fields(line)...))
}

// want runs a command, whose reply or error must contain part.
func (s *coldShard) want(kind call.Kind, line, part string) {
	s.t.Helper()
	s.wantOf(s.start(kind, line), part)
}

func (s *coldShard) wantOf(done <-chan call.Result, part string) {
	s.t.Helper()
	got, err := await(s.t, done)
	if err != nil {
		got = err.Error()
	}
	if !strings.Contains(got, part) {
		s.t.Fatalf("got %.100q, want %.100q in it", got, part)
	}
}

func (s *coldShard) awaitReleased() {
	s.t.Helper()
	waitFor(s.t, "no pinned bytes", func() bool { return s.shard.cfg.LargeReads.pins.used.Load() == 0 })
}

// entry returns the beginning of an entry in a reply.
func entry(ms int) string { return fmt.Sprintf("\r\n%d-0\r\n*2\r\n", ms) }

func TestColdReads(t *testing.T) { onFakeClock(t, testColdReads) }

func testColdReads(t *testing.T) {
	s := newColdShard(t, nil, "a")
	s.want(call.Read, "XRANGE s 2 2", entry(2))
	if b := s.bucket; b.requests != 1 || b.prefetched != 0 {
		t.Errorf("one entry has cost %d requests and %d blocks of read-ahead", b.requests, b.prefetched)
	}
	s.want(call.Read, "XRANGE s 16 + COUNT 1", entry(16))
	s.want(call.Read, "XRANGE s 31 + COUNT 1", entry(31))
	if s.bucket.prefetched == 0 {
		t.Error("a sequential reader gets no read-ahead")
	}
	s.bucket.requests = 0
	s.want(call.Read, "XRANGE s - +", s.all)
	if s.bucket.requests != len(s.refs) {
		t.Errorf("%d requests for %d blocks", s.bucket.requests, len(s.refs))
	}
	s.want(call.ReadStale, "XREVRANGE s 100 - COUNT 20", entry(81))
	s.want(call.Block, "XREAD COUNT 1 BLOCK 0 STREAMS s 20", entry(21))
	s.want(call.Block, "XREAD COUNT 40 BLOCK 0 STREAMS s 20", entry(60)) // a large reply
	s.want(call.Wait, "XREAD BLOCK 0 STREAMS s 20", "+OK")

	// Reads that share a call keep their order: one that misses ends the call, unless it is the first.
	hot, first, second := words("XLEN", "s"), words("XRANGE", "s", "1", "1"), words("XRANGE", "s", "100", "100")
	if res := <-s.send(call.Read, 0, hot, first, hot); res.Err != nil || string(res.Reply) != ":200\r\n" || res.Replies() != 1 {
		t.Errorf("a miss in second place: %.50q, %v", res.Reply, res.Err)
	}
	if res := <-s.send(call.Read, 0, first, second); res.Err != nil || res.Replies() != 1 || !strings.Contains(string(res.Reply), entry(1)) {
		t.Errorf("two misses: %.50q, %v", res.Reply, res.Err)
	}
	s.awaitReleased()
}

// The first miss of a page fetches all its blocks, so that the page is read only once more.
func TestColdPageIsFetchedAtOnce(t *testing.T) { onFakeClock(t, testColdPageIsFetchedAtOnce) }

func testColdPageIsFetchedAtOnce(t *testing.T) {
	s := newColdShard(t, nil, "a")
	for _, line := range []string{"XRANGE s 10 + COUNT 45", "XREAD COUNT 45 STREAMS s 9", "XREAD COUNT 45 FIELDS 1 f STREAMS s 9"} {
		s.bucket.requests = 0
		resume := s.bucket.stall()
		done := s.start(call.Read, line)
		s.bucket.awaitWaiting(t, 4)
		resume()
		s.wantOf(done, entry(54))
		if s.bucket.requests != 4 {
			t.Errorf("%s has cost %d requests for 4 blocks", line, s.bucket.requests)
		}
	}
	s.awaitReleased()
}

func TestDecodedBlockIsNotFetched(t *testing.T) { onFakeClock(t, testDecodedBlockIsNotFetched) }

func testDecodedBlockIsNotFetched(t *testing.T) {
	s := newColdShard(t, nil, "a")
	block, err := s.refs[0].Decode(s.bucket.blocks[s.refs[0]])
	if err != nil {
		t.Fatal(err)
	}
	s.bucket.with(func() { s.bucket.decoded = map[cold.Ref]*cold.Block{s.refs[0]: block} })
	s.want(call.Read, "XRANGE s 2 + COUNT 5", entry(6))
	if s.bucket.requests != 0 {
		t.Errorf("a block in memory has cost %d requests", s.bucket.requests)
	}
	s.want(call.Read, "XRANGE s - +", s.all)
	s.awaitReleased()
}

// Blocks that are pinned ahead count against the limit of a read. A read of many streams must not spend it on them.
func TestShortRangesPinNothingAhead(t *testing.T) { onFakeClock(t, testShortRangesPinNothingAhead) }

func testShortRangesPinNothingAhead(t *testing.T) {
	s := newColdShard(t, nil, "a")
	s.shard.cfg.LargeReads.pins.most = 1 << 20 // four blocks
	s.want(call.Read, "XREAD COUNT 1 STREAMS s s s s 135 0 45 105", entry(106))
	s.awaitReleased()
}

// As in Redis, XGROUP SETID wakes no call. The next XADD does, and the call gets the cold entries.
func TestColdAfterSetID(t *testing.T) { onFakeClock(t, testColdAfterSetID) }

func testColdAfterSetID(t *testing.T) {
	s := newColdShard(t, nil, "a")
	s.want(call.Write, "XGROUP SETID s g $", "+OK")
	done := s.start(call.Block, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >")
	s.waiting(t, 1)
	s.want(call.Write, "XGROUP SETID s g 20", "+OK")
	s.want(call.Write, "XADD s 300 f v", "300-0")
	s.wantOf(done, entry(21))
}

// A blocked read that finds nothing among the cold entries goes on waiting.
func TestColdFilterWaits(t *testing.T) { onFakeClock(t, testColdFilterWaits) }

func testColdFilterWaits(t *testing.T) {
	s := newColdShard(t, nil, "a")
	done := s.start(call.Block, "XREAD BLOCK 0 FILTER f.f=='wanted' STREAMS s 100")
	s.waiting(t, 1)
	s.want(call.Write, "XADD s 300 f wanted", "300-0")
	s.wantOf(done, entry(300))
	s.awaitReleased()
}

func TestColdWrites(t *testing.T) { onFakeClock(t, testColdWrites) }

func testColdWrites(t *testing.T) {
	s := newColdShard(t, nil, "a", "b", "c")
	s.want(call.Write, "XDEL s 100-0 140-0", call.ErrCold.Error())
	s.want(call.Read, "XLEN s", ":200")
	s.want(call.Write, "XDEL s 100-0 140-0", ":2")

	// The leader loads ahead of a group, so that the read of the next block does not miss.
	s.want(call.Block, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >", entry(1))
	waitFor(t, "the end of the loads", func() bool {
		l := s.shard.loads
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.loads) == 0
	})
	s.want(call.Write, "XREADGROUP GROUP g c COUNT 19 STREAMS s >", entry(20))
	s.cluster.converge()
}

// A write that has used up its timeout in the queue, behind a long record, still waits for its block.
func TestColdWriteAfterLongWait(t *testing.T) { onFakeClock(t, testColdWriteAfterLongWait) }

func testColdWriteAfterLongWait(t *testing.T) {
	s := newColdShard(t, nil, "a")
	ref := slices.Collect(maps.Keys(s.bucket.blocks))[0]
	resume := s.bucket.stall()
	c, done := newCall(call.Write, s.shard.lead.leads(), "XDEL")
	c.TimeoutMS = uint32(testPatience.Milliseconds())
	s.shard.loads.hold(&queued{call: c, deadlineNS: 1}, &cold.Miss{Need: []cold.Ref{ref}})
	s.bucket.awaitWaiting(t, 1)
	s.want(call.Write, "XADD s 201 f v", "201-0")
	if len(done) > 0 {
		t.Error("the write was answered before its block was loaded")
	}
	resume()
}

func TestColdStall(t *testing.T) { onFakeClock(t, testColdStall) }

func testColdStall(t *testing.T) {
	s := newColdShard(t, func(cfg *Config) { cfg.Limits.Readers, cfg.Timing.Cold = 1, testPatience }, "a")
	resume := s.bucket.stall()
	read, blocked := s.start(call.Read, "XRANGE s 1 1"), s.start(call.Block, "XREAD COUNT 1 BLOCK 0 STREAMS s 1")
	writes := []<-chan call.Result{s.start(call.Write, "XDEL s 100-0"), s.start(call.Write, "XDEL s 101-0")}
	canceled, canceledDone := s.block(0, "XREADGROUP", "GROUP", "g", "gone", "COUNT", "1", "STREAMS", "s", ">")
	s.bucket.awaitWaiting(t, 4) // the two writes share a load
	taker := s.start(call.Block, "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >")

	s.want(call.Write, "XADD s 201 f v", "201-0")
	s.want(call.Read, "XRANGE s 201 +", entry(201))
	s.shard.Cancel(canceled)
	s.wantOf(canceledDone, call.ErrCanceled.Error())
	// A null would say that there are no entries.
	late := s.send(call.Block, 1, words("XREAD", "STREAMS", "s", "1"))
	s.wantOf(s.send(call.Block, 1, words("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")), "-TRYAGAIN")
	s.wantOf(late, "-TRYAGAIN")

	resume()
	s.wantOf(read, entry(1))
	s.wantOf(blocked, entry(2))
	s.wantOf(taker, entry(1))
	for _, done := range writes {
		s.wantOf(done, call.ErrCold.Error())
	}
	s.awaitReleased()
}

func TestColdClose(t *testing.T) { onFakeClock(t, testColdClose) }

func testColdClose(t *testing.T) {
	s := newColdShard(t, func(cfg *Config) { cfg.Timing.Cold = testPatience }, "a")
	s.bucket.stall()
	calls := []<-chan call.Result{
		s.start(call.Read, "XRANGE s 1 1"), s.start(call.Block, "XREAD COUNT 1 BLOCK 0 STREAMS s 1"),
		s.start(call.Write, "XDEL s 100-0"), s.start(call.Block, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >"),
	}
	s.bucket.awaitWaiting(t, 4)
	budget := &s.shard.cfg.LargeReads.pins
	s.cluster.closeAll()
	for i, done := range calls {
		if len(done) != 1 {
			t.Fatalf("call %d has %d answers", i, len(done))
		}
		s.wantOf(done, call.ErrStopping.Error())
	}
	if n := budget.used.Load(); n != 0 {
		t.Errorf("%d bytes stay pinned", n)
	}
}

// wantOfAll runs a read, a write and both kinds of blocked calls that need the first block.
func (s *coldShard) wantOfAll(part string) {
	s.t.Helper()
	s.want(call.Read, "XRANGE s - +", part)
	s.want(call.Write, "XDEL s 2-0", part)
	s.want(call.Block, "XREAD BLOCK 0 STREAMS s 0", part)
	s.want(call.Block, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >", part)
	s.want(call.Read, "XLEN s", ":200")
	s.awaitReleased()
}

func TestColdTimeout(t *testing.T) { onFakeClock(t, testColdTimeout) }

func testColdTimeout(t *testing.T) {
	s := newColdShard(t, nil, "a")
	s.bucket.stall()
	s.wantOfAll("-TRYAGAIN The bucket")
}

func TestColdWithoutBucket(t *testing.T) { onFakeClock(t, testColdWithoutBucket) }

func testColdWithoutBucket(t *testing.T) {
	newColdShard(t, func(cfg *Config) { cfg.Cold = nil }, "a").wantOfAll("without --tier")
}

func TestColdLost(t *testing.T) { onFakeClock(t, testColdLost) }

func testColdLost(t *testing.T) {
	s := newColdShard(t, nil, "a")
	delete(s.bucket.blocks, s.refs[0])
	s.wantOfAll("-TIERLOST the entries from 1-0 to 15-0 in object cluster/one")
	// The lost block is fetched ahead, but the read ends before it.
	s.want(call.Read, "XREVRANGE s 45 - COUNT 20", entry(26))
}

func TestColdPinBudget(t *testing.T) { onFakeClock(t, testColdPinBudget) }

func testColdPinBudget(t *testing.T) {
	s := newColdShard(t, nil, "a")
	budget := &s.shard.cfg.LargeReads.pins
	budget.most = 300 << 10
	s.want(call.Read, "XRANGE s 1 20", errTooCold.Error())
	resume := s.bucket.stall()
	first, second := s.start(call.Read, "XRANGE s 1 1"), s.start(call.Read, "XRANGE s 2 2")
	s.bucket.awaitWaiting(t, 2)
	s.want(call.Read, "XRANGE s 3 3", call.ErrOverloaded.Error())
	resume()
	s.wantOf(first, entry(1))
	s.wantOf(second, entry(2))
	s.awaitReleased()
}

// A blocked call whose first stream is out of reach waits for the entries of the second, and proposes nothing meanwhile.
func TestColdTakerGetsLocalEntries(t *testing.T) {
	for _, stalls := range []bool{true, false} {
		runOnFakeClock(t, fmt.Sprint("stalls=", stalls), func(t *testing.T) {
			s := newColdShard(t, func(cfg *Config) {
				cfg.Timing.Cold, cfg.Level = testPatience, func() uint8 { return level.Four }
			}, "a")
			if clear(s.bucket.blocks); stalls {
				s.bucket.stall()
			}
			s.want(call.Write, "XGROUP CREATE {s}t g 0 MKSTREAM", "+OK")
			const read = "XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s {s}t > >"
			first, second := s.start(call.Block, read), s.start(call.Block, read)
			waitFor(t, "two blocked calls", func() bool { return s.shard.loads.waits.count.Load() == 2 })
			time.Sleep(100 * time.Millisecond)
			s.bucket.with(func() {
				if s.bucket.requests > 8 {
					t.Errorf("%d requests to the bucket", s.bucket.requests)
				}
			})
			s.send(call.Write, 0, words("XADD", "{s}t", "1", "f", "v"))
			s.send(call.Write, 0, words("XADD", "{s}t", "2", "f", "v"))
			s.wantOf(first, entry(1))
			s.wantOf(second, entry(2))
			s.wantOf(s.send(call.Block, 1, words(strings.Fields(read)...)), "-T") // TRYAGAIN or TIERLOST, but no null
		})
	}
}
