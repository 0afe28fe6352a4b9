package backup

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/admin"
	"millrace/internal/format/intent"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/node/offline"
	"millrace/node/placement"
	"millrace/router/courier"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

func do(c *admin.Conn, line string) string { return admin.Plain(must(c.Do(strings.Fields(line)...))) }

// restoreOn starts a node on the moment p. change may alter the state before that.
func restoreOn(t *testing.T, r *Repository, p *Point, change func(*pebble.DB, *placement.Map) error) *admin.Conn {
	t.Helper()
	n, m := newTestNode(t), must(r.Map(t.Context(), p))
	if err := offline.Restore(n.config.DataDir, m, slog.New(slog.DiscardHandler), func(db *pebble.DB) error {
		if err := r.Rebuild(t.Context(), p, db); err != nil {
			return err
		}
		return change(db, m)
	}); err != nil {
		t.Fatal(err)
	}
	return n.start()
}

func scratchOf(db *pebble.DB, m *placement.Map) *scratchCluster {
	return newScratchCluster(coldView{Reader: pebblekv.Reader{R: db}}, writerOf(db), m, time.Now().UnixMilli())
}

// leaveOpen begins a transaction and the creation of a group, and drives neither.
func leaveOpen(db *pebble.DB, m *placement.Map) error {
	c := scratchOf(db, m)
	in := new(intent.Intent)
	for _, key := range []string{"a", "b"} {
		in.Parts = append(in.Parts, intent.Part{Slot: kv.Slot([]byte(key)), Cmds: [][][]byte{fanouttest.Words("XADD " + key + " * f open")}})
	}
	if err := courier.Begin(c, in); err != nil {
		return err
	}
	_, err := fanout.Ask(c, []byte("s"), call.Write, fanouttest.Words("_XCHANGE s XGROUP CREATE s late 0"))
	return err
}

// exportOf returns the streams of a state, by their names. Each has all its entries in its chunks.
func exportOf(t *testing.T, db *pebble.DB) map[string]*rdb.Stream {
	t.Helper()
	streams := make(map[string]*rdb.Stream)
	if err := state.Export(pebblekv.Reader{R: db}, 0, kv.Slots-1, time.Now().UnixMilli(), func([]byte) bool { return true }, func(k *rdb.Key) error {
		for c := range k.Chunks {
			k.Stream.Chunks = append(k.Stream.Chunks, *c)
		}
		streams[string(k.Name)] = k.Stream
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return streams
}

// A moment of the archive replays partitions and transactions. A restored node and an export finish the intents that are open at it.
func TestPartitionsAndIntents(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	a := startArchive(t, must(Init(t.Context(), directory(t.TempDir()), nil)), source)
	a.reach(add(c, "first"))
	for _, line := range []string{"XPART CREATE s 2 BY k", "XGROUP CREATE s g 0 ORDERED k", "MULTI", "XADD a * f v", "XADD b * f v", "EXEC"} {
		do(c, line)
	}
	var ids []string
	for i := range 200 {
		if i == 20 {
			do(c, "XPART SCALE s 256")
		}
		ids = append(ids, do(c, fmt.Sprint("XADD s * k ", i%150)))
	}
	do(c, "XREADGROUP GROUP g ann STREAMS s >")
	questions := []string{"XRANGE s - +", "XPENDING s g", "XRANGE a - +", "XRANGE b - +"}
	var answers []string
	for _, q := range questions {
		answers = append(answers, do(c, q))
	}
	at := add(c, "first")
	do(c, "DEL s")
	a.reach(add(c, "first"))
	p := must(a.Find(t.Context(), at.Format(time.RFC3339Nano)))

	t.Run("restore", func(t *testing.T) {
		c := restoreOn(t, a.Repository, p, leaveOpen)
		eventually(t, "the intents have ended", func() bool {
			return do(c, "XLEN a")+do(c, "XLEN b") == "22" && strings.Contains(do(c, "XPART INFO s"), "state,ready")
		})
		for i, q := range questions {
			if got := do(c, q); !strings.HasPrefix(got, answers[i]) {
				t.Errorf("%s answers %.200s, want %.200s", q, got, answers[i])
			}
		}
		if got := do(c, "XINFO GROUPS s POLICY"); !strings.Contains(got, "ordered,k") || !strings.Contains(got, "name,late") {
			t.Errorf("the groups are %s", got)
		}
	})
	t.Run("export", func(t *testing.T) {
		db, m := must(pebble.Open(t.TempDir(), nil)), must(a.Map(t.Context(), p))
		defer db.Close()
		if err := cmp.Or(a.Rebuild(t.Context(), p, db), leaveOpen(db, m), scratchOf(db, m).settle(t.Context())); err != nil {
			t.Fatal(err)
		}
		streams := exportOf(t, db)
		s := streams["s"]
		if len(streams) != 4 || streams["a"].Length != 2 || streams["b"].Length != 2 || len(s.Groups) != 2 || s.Partitions != 256 {
			t.Fatalf("%d streams: a is %+v, b is %+v, s has the groups %+v", len(streams), streams["a"], streams["b"], s.Groups)
		}
		var got []streamid.ID
		for _, c := range s.Chunks {
			for _, e := range c.Entries {
				got = append(got, e.ID)
				ids = slices.DeleteFunc(ids, func(id string) bool { return id == e.ID.String() })
			}
		}
		if len(got) != 200 || len(ids) > 0 || !slices.IsSortedFunc(got, streamid.ID.Compare) || s.Last != got[199] {
			t.Fatalf("the export has %v up to %v, and lacks %v", got, s.Last, ids)
		}
		if g := s.Groups[0]; g.Delivered.Compare(got[0]) >= 0 || string(g.Order.Field) != "k" {
			t.Errorf("the group has acknowledged nothing, and is %+v", g)
		}
	})
}

// readLog notes the greatest slot from which a record was read.
type readLog struct {
	kv.Reader
	lastSlot uint16
}

func (r *readLog) Get(key []byte) ([]byte, bool, error) {
	r.lastSlot = max(r.lastSlot, binary.BigEndian.Uint16(key))
	return r.Reader.Get(key)
}

// Each section costs an export a span, so the search for open intents ends with the last one.
func TestSettleReadsNoFurtherSections(t *testing.T) {
	t.Parallel()
	db, m := must(pebble.Open(t.TempDir(), nil)), &placement.Map{Shards: []placement.Shard{{ID: 1, Last: kv.Slots - 1}}}
	defer db.Close()
	c, slot := scratchOf(db, m), kv.Slot([]byte("b"))
	must(0, courier.Begin(c, &intent.Intent{Parts: []intent.Part{{Slot: slot, Cmds: [][][]byte{fanouttest.Words("SET b v")}}}}))
	log := &readLog{Reader: c.view.Reader}
	c.view.Reader = log
	if open, _, err := c.states[0].OpenIntents(c.view); open != 1 || err != nil {
		t.Fatalf("%d open intents, %v", open, err)
	}
	if must(0, c.settle(t.Context())); log.lastSlot > slot {
		t.Errorf("for an intent in slot %d, slot %d was read", slot, log.lastSlot)
	}
}
