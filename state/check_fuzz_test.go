package state_test

import (
	"slices"
	"strings"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/state"
	"millrace/state/statetest"
)

// damaged has records of every kind.
const damaged = `XADD s 1-1 f v
XADD s 2-1 f v g w
XADD s 3-1 f v
XDEL s 2-1
XGROUP CREATE s g 0
XREADGROUP GROUP g c COUNT 2 STREAMS s >
XGROUP CREATECONSUMER s g d
XADD i IDMP p 1 * f v
XADD {p0.0}p * k v
SET k v PX 100000
HSET h a 1 b 2
RPUSH l a b c
LREM l 1 b
ZADD z 1 a 2 b`

// soundState returns the records of the commands in damaged.
func soundState(f *testing.F) *statetest.MemKV {
	r := statetest.NewRig(f)
	createPartitioned(r, "p", 1)
	for line := range strings.SplitSeq(damaged, "\n") {
		if v := r.Do(line); v.IsErr() {
			f.Fatalf("%s: %v", line, v)
		}
	}
	sound := statetest.NewMemKV()
	it, err := r.DB.NewIter(nil)
	if err != nil {
		f.Fatal(err)
	}
	for ok := it.First(); ok; ok = it.Next() {
		_ = sound.Set(it.Key(), it.Value()) // never fails
	}
	if err := it.Close(); err != nil {
		f.Fatal(err)
	}
	if err := state.Check(sound, 0, kv.Slots-1); err != nil {
		f.Fatal(err)
	}
	return sound
}

// FuzzCheck puts arbitrary bytes in the place of one key or value of a sound state, or leaves
// some out of it. Check may call the state sound or damaged, but must not panic, because
// millrace doctor runs it on directories that are.
func FuzzCheck(f *testing.F) {
	sound := soundState(f)
	for i := range sound.Keys {
		for _, cut := range []int{0, 1, 4, 5, 8, 15} {
			f.Add(i, true, cut, []byte{})
			f.Add(i, false, cut, []byte{})
			f.Add(i, false, cut, []byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"))
		}
	}
	f.Fuzz(func(t *testing.T, i int, inKey bool, keep int, tail []byte) {
		if i < 0 || i >= len(sound.Keys) || keep < 0 {
			return
		}
		key := sound.Keys[i]
		value := sound.Values[key]
		m := statetest.NewMemKV()
		for _, k := range sound.Keys {
			if k != key {
				_ = m.Set([]byte(k), sound.Values[k]) // never fails
			}
		}
		changed := func(b []byte) []byte { return append(slices.Clone(b[:min(keep, len(b))]), tail...) }
		if inKey {
			_ = m.Set(changed([]byte(key)), value)
		} else {
			_ = m.Set([]byte(key), changed(value))
		}
		_ = state.Check(m, 0, kv.Slots-1) // any answer but a panic
	})
}

// FuzzPrintRecord prints arbitrary records, also as each kind of record of a value. Printing must never panic.
func FuzzPrintRecord(f *testing.F) {
	sound := soundState(f)
	for _, key := range sound.Keys {
		f.Add(sound.Values[key], []byte(key))
		f.Add(sound.Values[key], []byte{0, 1, 0, 1, 's'})
	}
	f.Fuzz(func(t *testing.T, value, key []byte) {
		if state.PrintRecord(key, value) == "" {
			t.Error("nothing printed")
		}
		for kind := range 128 {
			state.PrintRecord(append(append(keyspace.ValuePrefix(1, 2), byte(kind)), key...), value)
		}
	})
}
