package test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/state/statetest"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// restoreRig restores the stream s, which has grown from one partition to two. Each has one entry, and the group g.
type restoreRig struct {
	*changeRig
	protocol.Partitioning
	root *rdb.Stream
}

var restoredIDs = []streamid.ID{{MS: 5000}, {MS: 6000, Seq: 1}}

func newRestoreRig(t *testing.T) *restoreRig {
	r := &restoreRig{changeRig: newChangeRig(t), root: &rdb.Stream{Groups: []rdb.Group{{Name: []byte("g")}}}}
	r.Layout = partition.Layout{Name: []byte("s"), Field: []byte("k"), Salts: partition.Place([]byte("s"), nil, 2, r.Slots()), Earlier: []int{1}}
	r.Partitions = []protocol.Partition{
		{Key: &rdb.Key{Stream: &rdb.Stream{Last: restoredIDs[0]}}, Cuts: restoredIDs[:1]},
		{Key: &rdb.Key{Stream: &rdb.Stream{Last: restoredIDs[1]}}, Waiting: []string{"g"}},
	}
	return r
}

func (r *restoreRig) send(words ...string) resp.Value {
	v, err := fanout.Ask(r, []byte(words[1]), call.Write, statetest.Argv(words...))
	if err != nil {
		return resp.Err(err.Error())
	}
	return v
}

// want finishes a command, and checks the beginning of its reply.
func (r *restoreRig) want(want string, begun resp.Value) {
	r.t.Helper()
	if got := r.finish(begun); !strings.HasPrefix(got, want) {
		r.t.Fatalf("got %q, want %q", got, want)
	}
}

func (r *restoreRig) draft(p int) string { return string(protocol.DraftName("t", r.Layout.NameOf(p))) }

func (r *restoreRig) load(want string, p, number int, s rdb.Stream) {
	r.t.Helper()
	s.Last, s.Added = restoredIDs[p], 1
	r.want(want, r.send("_XLOAD", r.draft(p), strconv.Itoa(number), string(rdb.EncodeStream(&s))))
}

func pieceWith(id streamid.ID) rdb.Stream {
	return rdb.Stream{Length: 1, Chunks: []rdb.Chunk{{ID: id, Entries: []rdb.Entry{{ID: id, Words: [][]byte{[]byte("k"), []byte("a")}}}}}}
}

func (r *restoreRig) loadAll() {
	r.t.Helper()
	for p, id := range restoredIDs {
		r.load("OK", p, 1, rdb.Stream{})
		r.load("OK", p, 2, pieceWith(id))
		r.load("OK", p, 2, pieceWith(id))
		r.load("ERR the piece contradicts", p, 3, pieceWith(id))
		r.load("ERR the draft lacks", p, 4, rdb.Stream{Groups: r.root.Groups})
		r.load("OK", p, 3, rdb.Stream{Groups: r.root.Groups})
	}
}

// restore begins a RESTORE that expects some number of pieces in the second draft.
func (r *restoreRig) restore(pieces uint64, options ...string) resp.Value {
	return r.send(append([]string{"_XCHANGE", "s", "RESTORE", string(r.Definition(r.root, "t", []uint64{3, pieces}))}, options...)...)
}

func (r *restoreRig) wantRestored() {
	r.t.Helper()
	r.wantNames(3)
	r.expect(1, "XREADGROUP GROUP g ann STREAMS @s >", "null")
	r.expect(0, "XREADGROUP GROUP g ann STREAMS @s >", "5000-0")
	r.expect(1, "XRANGE @s - +", "6000-1")
}

func TestRestoreFromDrafts(t *testing.T) {
	r := newRestoreRig(t)
	r.load("ERR the piece contradicts", 1, 1, pieceWith(restoredIDs[0]))
	r.loadAll()
	r.want("OK", r.restore(3))
	r.want("BUSYKEY", r.restore(3))
	r.wantRestored()
	r.expect(0, "XADD @s * k d", "6000-1000")
}

// oldValues each give s one entry: as an ordinary stream, with the partitions of the new value, and with others.
var oldValues = []func(r *restoreRig){
	func(r *restoreRig) { r.Run("XADD s * k a") },
	func(r *restoreRig) { r.change("XPART CREATE s 2 BY k"); r.add(keyIn(0, 2)) },
	func(r *restoreRig) { r.change("XPART CREATE s 4 BY k"); r.add(keyIn(0, 4)) },
}

func TestRefusedRestoreKeepsOldValue(t *testing.T) {
	for i, makeOld := range oldValues {
		r := newRestoreRig(t)
		makeOld(r)
		if i == 2 {
			r.Layout.Salts[1]++ // a name that the old stream does not have
		}
		r.want("ERR the draft of a partition is missing", r.restore(3, "REPLACE"))
		r.loadAll()
		r.want("ERR the draft of a partition is missing", r.restore(4, "REPLACE"))
		if taken := string(r.Layout.NameOf(1)); i != 1 {
			r.Run("XADD " + taken + " 1-1 k a")
			r.want("BUSYKEY the name of partition 1 is taken", r.restore(3, "REPLACE"))
			r.Run("DEL " + taken)
		}
		if i == 0 {
			r.want("1", r.Run("XLEN s"))
		} else {
			r.expect(0, "XLEN @s", "1")
		}
		r.want("OK", r.restore(3, "REPLACE"))
		r.wantRestored()
	}
}

// A draft is deleted before each call in turn. The reply tells whether the old value is still there.
func TestRestoreMeetsDeletedDraft(t *testing.T) {
	for n, reached := 0, true; reached; n++ {
		r := newRestoreRig(t)
		r.Run("SET s old")
		r.loadAll()
		begun := r.restore(3, "REPLACE")
		deleted := r.before(n, func() { r.Run("DEL " + r.draft(1)) })
		got := r.finish(begun)
		reached, r.Intercept = *deleted, nil
		if got == "OK" {
			r.wantRestored()
		} else if kept := r.Run("EXISTS s").Int == 1; kept == strings.HasSuffix(got, "the old value was removed") {
			t.Fatalf("before call %d: the old value is kept: %v, and the reply is %s", n, kept, got)
		}
	}
}

// The router dies after each of its calls in turn, and the leader finishes the change. Earlier calls arrive twice.
func TestRestoreSurvivesItsRouter(t *testing.T) {
	for _, makeOld := range oldValues {
		for n, reached := 0, true; reached; n++ {
			r, left := newRestoreRig(t), n
			makeOld(r)
			r.loadAll()
			begun := r.restore(3, "REPLACE")
			r.Intercept = func(_ fanout.Call, run func() call.Result) call.Result {
				if left--; left >= -1 {
					run()
				}
				if left < 0 {
					return call.Result{Err: call.ErrInDoubt}
				}
				return run()
			}
			r.finish(begun)
			reached, r.Intercept = left < 0, nil
			r.settle(2 * time.Second)
			r.wantRestored()
		}
	}
}

// A client that has lost a reply repeats its RESTORE. The first one ends before each call of the second in turn.
func TestRepeatedRestoreSparesNewStream(t *testing.T) {
	for n, reached := 0, true; reached; n++ {
		r := newRestoreRig(t)
		r.loadAll()
		first, second := r.restore(3, "REPLACE"), r.restore(3, "REPLACE")
		ended := r.before(n, func() { r.finish(first) })
		r.finish(second)
		reached, r.Intercept = *ended, nil
		r.settle(2 * time.Second)
		r.wantRestored()
	}
}

func TestClientMakesNoDraft(t *testing.T) {
	r := newRestoreRig(t)
	r.Run("XADD " + r.draft(0) + " FENCE 1 PX 10 * k a")
	r.load("ERR the key is no draft", 0, 1, rdb.Stream{})
	r.settle(2 * time.Second)
	r.want("0", r.Run("XLEN "+r.draft(0)))
}

// No second piece may halt a shard, or leave a draft that the rig's check of the state refuses.
func FuzzLoadPiece(f *testing.F) {
	id := restoredIDs[0]
	group := rdb.Group{Name: []byte("g"), Delivered: id, Consumers: []rdb.Consumer{{Name: []byte("ann")}}, Pending: []rdb.Pending{{ID: id, Deliveries: 1}}}
	for _, s := range []rdb.Stream{{}, pieceWith(id), pieceWith(restoredIDs[1]), {Groups: []rdb.Group{group}}} {
		s.Last, s.Added = id, 1
		payload := rdb.EncodeStream(&s)
		f.Add(payload[:len(payload)-10])
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		r := newRestoreRig(t)
		r.load("OK", 0, 1, rdb.Stream{})
		for _, number := range []string{"2", "3"} {
			r.send("_XLOAD", r.draft(0), number, string(seal(value)))
		}
		r.settle(time.Minute)
		r.want("1", r.Run("EXISTS "+r.draft(0)))
	})
}
