package test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// wantDue lets a minute pass in steps of 100 ms, and checks in how many of them a leader proposes _DUE. f does the work of a step.
func (r *changeRig) wantDue(most int, f func()) {
	r.t.Helper()
	steps := 0
	for range 600 {
		r.Sleep(100 * time.Millisecond)
		var argv [][]byte
		r.View(func(v kv.Reader) (err error) {
			for i := 0; i < len(r.Shards) && argv == nil && err == nil; i++ {
				argv, _, err = r.Shards[i].State.Due(v, r.Shards[i].NowMS)
			}
			return err
		})
		if argv != nil {
			steps++
			f()
		}
	}
	if steps > most {
		r.t.Errorf("%d steps of a minute have work, want at most %d", steps, most)
	}
}

// wantQuiet is wantDue for leaders that do all their work.
func (r *changeRig) wantQuiet(most int) {
	r.t.Helper()
	r.wantDue(most, func() { r.settle(0) })
}

// rewindAtLimit sets a group back to the origin's entries while the partitions hold all four places.
func rewindAtLimit(t *testing.T, options string) *changeRig {
	r := convertAtLimit(t, "MAX-PENDING 4")
	r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 3-0", "XACK @s g 1-0 2-0 3-0")
	r.change("XGROUP CFGSET s g " + options)
	r.settle(time.Second)
	r.wantDelivered(time.Second, 4)
	r.change("XGROUP SETID s g 0")
	return r
}

func TestWaitingPartitionsRetryWhatTheOriginNeeds(t *testing.T) {
	for _, options := range []string{"ACK-TIMEOUT 5s", "ACK-TIMEOUT 5s RATE 8/1s"} {
		r := rewindAtLimit(t, options)
		for range 4 {
			r.wantDelivered(500*time.Millisecond, 0)
		}
		r.settle(4 * time.Second)
		for p := range 2 {
			r.expect(p, "_XREADY GROUP g c STREAMS @s >", "1")
			name := r.layout("s").NameOf(p)
			shard, _ := r.ShardOf(kv.Slot(name))
			r.View(func(v kv.Reader) error {
				stock, err := r.Shards[shard].State.Stock(v, r.Shards[shard].NowMS, name, "*g")
				if stock != 2 {
					t.Errorf("%s: the stock is %d", options, stock)
				}
				return err
			})
		}
		retried, _ := r.readAll()
		r.expect(0, "XACK @s g "+strings.Join(retried[0], " "), "2")
		r.expect(1, "XACK @s g "+strings.Join(retried[1], " "), "2")
		r.wantDelivered(15*time.Second, 0)
		r.settle(time.Second)
		r.inOrigin("XREADGROUP GROUP g c STREAMS @s > -> 3-0")
	}
}

func TestStandingExcessIsSeldomAskedFor(t *testing.T) {
	rewindAtLimit(t, "ACK-TIMEOUT 1h").wantQuiet(10)
}

func TestOriginThatCannotBorrowRests(t *testing.T) {
	r := rewindAtLimit(t, "ACK-TIMEOUT 1h")
	begun := r.begin("XGROUP CREATE s h $")
	r.wantDue(70, r.RunDue)
	r.finish(begun)

	for i := range r.Shards {
		r.Do([]fanout.Call{{Shard: uint32(i), Kind: call.Write, Cmds: [][][]byte{fanouttest.Words("_MIRROR m following s host:1 c")}, Proto: 3}})
	}
	r.wantQuiet(10)
}

// Three stuck jobs leave seven places to eight partitions. Workers finish at random, and the one in partition 6 never.
func TestPartitionsTakeTurnsAtFewPlaces(t *testing.T) {
	r, rnd := newSharesRig(t), rand.New(rand.NewPCG(1, 55))
	r.plain("XGROUP CREATE s g 0 MKSTREAM MAX-PENDING 10", "XADD s 1-0 k a", "XADD s 2-0 k a", "XADD s 3-0 k a", "XREADGROUP GROUP g c STREAMS s >")
	r.change("XPART CONVERT s 8 BY k")
	r.wantQuiet(15)
	held, served := make([][]string, 8), make([]int, 8)
	for range 120 {
		r.settle(500 * time.Millisecond)
		for p := range held {
			if r.add(keyIn(p, 8)); p != 6 && held[p] != nil && rnd.IntN(3) == 0 {
				r.on("s", p, "XACK @s g "+strings.Join(held[p], " "))
				held[p] = nil
			}
		}
		ids, _ := r.readAll()
		for p := range held {
			held[p], served[p] = append(held[p], ids[p]...), served[p]+len(ids[p])
		}
		if len(slices.Concat(held...)) > 7 {
			t.Fatalf("the partitions hold %v", held)
		}
	}
	if slices.Min(served) == 0 {
		t.Fatalf("the partitions have delivered %v", served)
	}

	r.inOrigin("XACK @s g 1-0 2-0 3-0", "XTRIM @s MAXLEN 0")
	for p := range held {
		r.add(keyIn(p, 8))
		r.on("s", p, "XACK @s g 0-1 "+strings.Join(held[p], " "))
	}
	for range 8 {
		r.settle(15 * time.Second)
	}
	r.wantOrigin("s", false)
	if ids, total := r.readAll(); total != 10 || len(ids[0]) != 2 || len(ids[1]) != 2 { // as an import would divide them
		t.Errorf("without the origin, the partitions deliver %v", ids)
	}
}

// The origin has two pending entries, and partition 0 has two as well, which is more than its share of the rest.
func TestRestoreKeepsMaxPending(t *testing.T) {
	r := newRestoreRig(t)
	r.setLevel(level.Four)
	r.Layout.Earlier, r.Layout.Origin = nil, &partition.Origin{CutMS: 4, Salt: partition.OriginSalt([]byte("s"))}
	limit := func(g rdb.Group) []rdb.Group {
		if err := protocol.SetRetry([]byte("s"), &g, protocol.Retry{Options: protocol.Options{"max-pending": "4"}}); err != nil {
			t.Fatal(err)
		}
		return []rdb.Group{g}
	}
	r.root.Groups, r.Partitions = limit(r.root.Groups[0]), nil
	for p, first := range []streamid.ID{{MS: 11}, {MS: 11, Seq: 1}, {MS: 1}} {
		last := streamid.ID{MS: first.MS + 3, Seq: first.Seq}
		pieces, g := []rdb.Stream{{}}, rdb.Group{Name: []byte("g"), Consumers: []rdb.Consumer{{Name: []byte("ann")}}}
		for id := first; id.MS <= last.MS; id.MS++ {
			if pieces = append(pieces, pieceWith(id)); p != 1 && id.MS+2 > last.MS {
				g.Delivered, g.Pending = id, append(g.Pending, rdb.Pending{ID: id, DeliveredMS: 1, Deliveries: 1})
			}
		}
		for i, s := range append(pieces, rdb.Stream{Groups: limit(g)}) {
			s.Last, s.Added = last, 4
			r.want("OK", r.send("_XLOAD", r.draft(p), fmt.Sprint(i+1), string(rdb.EncodeStream(&s))))
		}
		r.Partitions = append(r.Partitions, protocol.Partition{Key: &rdb.Key{Stream: &rdb.Stream{Last: last}}})
	}
	r.Partitions[2].Cuts = []streamid.ID{{MS: 4}}
	r.want("OK", r.send("_XCHANGE", "s", "RESTORE", string(r.Definition(r.root, "t", []uint64{6, 6, 6}))))
	r.expect(1, "XREADGROUP GROUP g c STREAMS @s >", "null")
	for range 3 {
		r.wantDelivered(time.Second, 0)
	}
	r.expect(0, "XACK @s g 13-0 14-0", "2")
	r.settle(15 * time.Second)
	r.wantDelivered(time.Second, 1)
}
