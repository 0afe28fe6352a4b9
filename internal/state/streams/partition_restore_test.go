package streams_test

import (
	"strconv"
	"strings"
	"testing"

	"millrace/call"
	"millrace/internal/format/partition"
	"millrace/internal/service/fanout"
	"millrace/internal/state/streams"
	"millrace/stream/rdb"
)

// TestRestoreFromDrafts restores a stream that has grown from one partition to two. The rig checks the state at the end.
func TestRestoreFromDrafts(t *testing.T) {
	r := newChangeRig(t)
	send := func(want string, key []byte, words ...string) {
		t.Helper()
		argv := [][]byte{[]byte(words[0]), key}
		for _, w := range words[1:] {
			argv = append(argv, []byte(w))
		}
		v, err := fanout.Ask(r, key, call.Write, argv)
		got := ""
		if err != nil {
			got = err.Error()
		} else {
			got = r.finish(v)
		}
		if !strings.HasPrefix(got, want) {
			t.Fatalf("%s %s %.20q: got %q, want %q", words[0], key, words[1], got, want)
		}
	}
	p := &streams.Partitioning{Layout: partition.Layout{Name: []byte("s"), Field: []byte("k"), Salts: partition.Place([]byte("s"), nil, 2, r.Slots()), Earlier: []int{1}}}
	root := &rdb.Stream{Groups: []rdb.Group{{Name: []byte("g")}}}
	ids := []rdb.ID{{MS: 5000}, {MS: 6000, Seq: 1}}
	load := func(want string, part, number int, s rdb.Stream) {
		t.Helper()
		s.Last, s.Added = ids[part], 1
		send(want, streams.DraftName("t", p.Layout.NameOf(part)), "_XLOAD", strconv.Itoa(number), string(rdb.EncodeStream(&s)))
	}
	entry := func(id rdb.ID) rdb.Stream {
		return rdb.Stream{Length: 1, Chunks: []rdb.Chunk{{ID: id, Entries: []rdb.Entry{{ID: id, Words: [][]byte{[]byte("k"), []byte("a")}}}}}}
	}
	restore := func(want string, pieces ...uint64) {
		t.Helper()
		send(want, []byte("s"), "_XCHANGE", "RESTORE", string(p.Definition(root, "t", pieces)))
	}
	loadAll := func() {
		for part, id := range ids {
			load("OK", part, 1, rdb.Stream{})
			load("OK", part, 2, entry(id))
			load("OK", part, 2, entry(id))
			load("ERR the piece contradicts", part, 3, entry(id))
			load("ERR the draft lacks", part, 4, rdb.Stream{Groups: root.Groups})
			load("OK", part, 3, rdb.Stream{Groups: root.Groups})
		}
	}
	p.Partitions = []streams.Partition{
		{Key: &rdb.Key{Value: rdb.Value{Stream: &rdb.Stream{Last: ids[0]}}}, Cuts: ids[:1]},
		{Key: &rdb.Key{Value: rdb.Value{Stream: &rdb.Stream{Last: ids[1]}}}, Waiting: []string{"g"}},
	}

	load("ERR the piece contradicts", 1, 1, entry(ids[0]))
	loadAll()
	restore("ERR the draft of a partition is missing or not whole", 3, 4)
	if r.layout("s") != nil {
		t.Fatal("half a stream has stayed")
	}
	r.Run("DEL " + string(streams.DraftName("t", p.Layout.NameOf(1))))
	loadAll()
	restore("OK", 3, 3)
	restore("BUSYKEY", 3, 3)
	r.expect(1, "XREADGROUP GROUP g ann STREAMS @s >", "null")
	r.expect(0, "XREADGROUP GROUP g ann STREAMS @s >", "5000-0")
	r.expect(0, "XADD @s * k d", "6000-1000")
}
