package streams_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/state"
	"millrace/kv"
	"millrace/kv/pebblekv"
)

// half is a shard with a run of slots in the database of a rig.
type half struct {
	*rig
	first, last uint16
}

func (h half) fill(names int) {
	for i := range names {
		name := fmt.Sprintf("name:%d", i)
		slot := kv.Slot([]byte(name))
		if slot < h.first || slot > h.last {
			continue
		}
		switch i % 4 {
		case 0:
			h.do("SET " + name + " value")
		case 1:
			h.do(fmt.Sprintf("SET %s value PX %d", name, 1000+i))
		case 2:
			h.do("XADD " + name + " 1-1 f v")
			h.do("PEXPIRE " + name + " 5000")
		default:
			h.do("XADD " + name + " 1-1 f v")
			h.do("XCFGSET " + name + " TRIM-MAXLEN 0") // it is on the agenda from now on
		}
	}
}

// split divides h before slot at, as a record of its own.
func (h half) split(at uint16) (left, right half) {
	h.t.Helper()
	if !h.state.MaySplit(at) {
		h.t.Fatalf("slots %d to %d cannot be split at %d", h.first, h.last, at)
	}
	b := h.db.NewIndexedBatch()
	defer b.Close()
	if err := h.state.Split(pebblekv.NewBatch(b), at); err != nil {
		h.t.Fatal(err)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		h.t.Fatal(err)
	}
	heir := func(first, last uint16) half {
		return half{&rig{t: h.t, db: h.db, state: state.New(first, last), nowMS: h.nowMS}, first, last}
	}
	return heir(h.first, at-1), heir(at, h.last)
}

func (h half) check() {
	h.t.Helper()
	if err := state.Check(h.reader(), h.first, h.last); err != nil {
		h.t.Fatalf("slots %d to %d: %v", h.first, h.last, err)
	}
}

// TestSplit splits a shard again and again, at random. Each heir must be a sound shard that knows its
// names and their deadlines, and a name's modification number must not change.
func TestSplit(t *testing.T) {
	const names = 2000
	first := uint16(5461) // within a section
	whole := half{newRig(t), first, kv.Slots - 1}
	whole.state = state.New(whole.first, whole.last)
	whole.fill(names)
	whole.check()
	want := whole.do("_DBSIZE").Int

	random := rand.New(rand.NewPCG(1, 2))
	heirs := []half{whole}
	for range 12 {
		i := random.IntN(len(heirs))
		h := heirs[i]
		at := h.first + 1 + uint16(random.IntN(int(h.last-h.first)))
		at -= at % kv.SectionSlots
		if !h.state.MaySplit(at) {
			continue
		}
		left, right := h.split(at)
		left.check()
		right.check()
		heirs[i] = left
		heirs = append(heirs, right)
	}
	if len(heirs) < 8 {
		t.Fatalf("only %d heirs", len(heirs))
	}
	got, expired := int64(0), int64(0)
	for _, h := range heirs {
		got += h.do("_DBSIZE").Int
		for argv, _, err := h.state.Due(h.reader(), h.nowMS); argv != nil || err != nil; argv, _, err = h.state.Due(h.reader(), h.nowMS) {
			if err != nil {
				t.Fatal(err)
			}
			h.apply(argv)
		}
		h.check()
		h.nowMS += 1_000_000
		for n := int64(1); n > 0; {
			n = h.do("_EXPIRE").Int
			expired += n
			h.check()
		}
		h.fill(names)
		h.check()
		h.do("_FLUSH")
		h.check()
		if n := h.do("_DBSIZE").Int; n != 0 {
			t.Errorf("%d names are left after _FLUSH", n)
		}
	}
	if got != want {
		t.Errorf("the heirs have %d names, and the shard had %d", got, want)
	}
	if expired == 0 {
		t.Error("no name expired")
	}
}

// TestMaySplit shows where a shard can be split.
func TestMaySplit(t *testing.T) {
	s := state.New(100, 300)
	for at, want := range map[uint16]bool{0: false, 64: false, 100: false, 101: false, 128: true, 129: false, 256: true, 320: false} {
		if s.MaySplit(at) != want {
			t.Errorf("a shard of the slots 100 to 300, split before %d: want %v", at, want)
		}
	}
}
