package state_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"millrace/internal/kv"
	"millrace/state"
	"millrace/state/statetest"
)

func fill(h statetest.Shard, names int) {
	for i := range names {
		name := fmt.Sprintf("name:%d", i)
		slot := kv.Slot([]byte(name))
		if slot < h.First || slot > h.Last {
			continue
		}
		switch i % 4 {
		case 0:
			h.Do("SET " + name + " value")
		case 1:
			h.Do(fmt.Sprintf("SET %s value PX %d", name, 1000+i))
		case 2:
			h.Do("XADD " + name + " 1-1 f v")
			h.Do("PEXPIRE " + name + " 5000")
		default:
			h.Do("XADD " + name + " 1-1 f v")
			h.Do("XCFGSET " + name + " TRIM-MAXLEN 0") // it is on the agenda from now on
		}
	}
}

// TestSplit splits a shard again and again, at random. Each heir must be a sound shard that knows its
// names and their deadlines, and a name's modification number must not change.
func TestSplit(t *testing.T) {
	const names = 2000
	first := uint16(5461) // within a section
	whole := statetest.Shard{Rig: statetest.NewRig(t), First: first, Last: kv.Slots - 1}
	whole.State = state.New(whole.First, whole.Last)
	fill(whole, names)
	whole.Check()
	want := whole.Do("_DBSIZE").Int

	random := rand.New(rand.NewPCG(1, 2))
	heirs := []statetest.Shard{whole}
	for range 12 {
		i := random.IntN(len(heirs))
		h := heirs[i]
		at := h.First + 1 + uint16(random.IntN(int(h.Last-h.First)))
		at -= at % kv.SectionSlots
		if !h.State.MaySplit(at) {
			continue
		}
		left, right := h.Split(at)
		left.Check()
		right.Check()
		heirs[i] = left
		heirs = append(heirs, right)
	}
	if len(heirs) < 8 {
		t.Fatalf("only %d heirs", len(heirs))
	}
	got, expired := int64(0), int64(0)
	for _, h := range heirs {
		got += h.Do("_DBSIZE").Int
		for argv, _, err := h.State.Due(h.Reader(), h.NowMS); argv != nil || err != nil; argv, _, err = h.State.Due(h.Reader(), h.NowMS) {
			if err != nil {
				t.Fatal(err)
			}
			h.Apply(argv)
		}
		h.Check()
		h.NowMS += 1_000_000
		for n := int64(1); n > 0; {
			n = h.Do("_EXPIRE").Int
			expired += n
			h.Check()
		}
		fill(h, names)
		h.Check()
		h.Do("_FLUSH")
		h.Check()
		if n := h.Do("_DBSIZE").Int; n != 0 {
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
