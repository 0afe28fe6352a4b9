package offline

import (
	"encoding/binary"
	"errors"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/node/placement"
	"millrace/raftlog"
	"millrace/raftlog/disk"
	"millrace/shard"
	"millrace/state"
)

// limitedSet returns a piece with one record, whose call sets the key k to 1000 bytes and may add limitBytes.
// Package shard draws the piece in backup.go, and the record in internal/format/record.go.
func limitedSet(limitBytes uint64) []byte {
	const index, term, nowMS, flagGrowth = 1, 1, 1000, 64
	record := []byte{level.GrowthLimits}
	for _, n := range []uint64{0, 0, term, nowMS} {
		record = binary.BigEndian.AppendUint64(record, n)
	}
	record = append(binary.BigEndian.AppendUint32(record, 1), flagGrowth)
	for _, n := range []uint64{limitBytes, limitBytes, 1, 3} { // one command with three arguments
		record = binary.AppendUvarint(record, n)
	}
	for _, arg := range [][]byte{[]byte("SET"), []byte("k"), make([]byte, 1000)} {
		record = wire.AppendBytes(record, arg)
	}
	place := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, index), term)
	return wire.AppendBytes(wire.AppendBytes(nil, place), record)
}

// The tools undo a call that the replicas have undone because it adds more than its record allows.
func TestReplicaObeysLimitOfGrowth(t *testing.T) {
	log, err := raftlog.Open(t.TempDir(), raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	m := &placement.Map{Level: level.GrowthLimits, Shards: []placement.Shard{{ID: 1, Last: kv.Slots - 1}}}
	for limitBytes, want := range map[uint64]int64{100: 0, 100_000: 1} {
		db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
		if err != nil {
			t.Fatal(err)
		}
		cfg, err := (&stoppedNode{log: log, state: &disk.DB{DB: db}}).replica(m, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := shard.NewRebuilder(cfg).Records(limitedSet(limitBytes), math.MaxInt64); err != nil {
			t.Fatal(err)
		}
		exists := [][][]byte{{[]byte("EXISTS"), []byte("k")}}
		replies, _, err := state.New(0, kv.Slots-1).Read(pebblekv.Reader{R: db}, 1000, exists)
		if err := errors.Join(err, db.Close()); err != nil || replies[0].Int != want {
			t.Errorf("with a limit of %d bytes, EXISTS answers %v, %v; want %d", limitBytes, replies, err, want)
		}
	}
}
