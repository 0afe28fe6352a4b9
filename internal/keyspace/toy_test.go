package keyspace_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
)

// The key space is tested here with a data type of its own, to show that it needs none of the real ones.

// bag is a value with Length records of the kind 'Z', and a colour in its metadata.
type bag struct {
	keyspace.Key
	keyspace.Value // for the methods that the key space itself never calls
	colour         byte
}

const typeBag keyspace.Type = 200

var types = keyspace.Types{{
	Number: typeBag, Name: "bag", Kinds: "Z",
	Decode: func(_ byte, meta []byte) (*keyspace.Key, bool) {
		r := keyspace.NewReader(meta)
		return &newBag(r.U8()).Key, r.Done()
	},
	PrintKey:    func(_ byte, at string, rest []byte) (string, bool) { return fmt.Sprintf("item %s %x", at, rest), true },
	PrintRecord: func(_ byte, _, value []byte) (string, error) { return string(value), nil },
}}

func newBag(colour byte) *bag {
	b := &bag{colour: colour}
	b.Key.Value = b
	return b
}

func (b *bag) AppendMeta(dst []byte) ([]byte, byte) {
	return append(dst, b.colour), keyspace.MetaVersion
}
func (b *bag) PrintMeta() string   { return fmt.Sprintf(" colour=%d", b.colour) }
func (b *bag) RecordCount() uint64 { return 1 + b.Length }

func (b *bag) EachRecord(tx *keyspace.Tx, f func(key, value []byte) (bool, error)) error {
	w := keyspace.RecordWalk{Tx: tx, Visit: f}
	return w.Span(b.Prefix, keyspace.After(b.Prefix))
}

func (b *bag) FewRecords(tx *keyspace.Tx) ([][]byte, error) {
	if tx.TooManyToDelete(&b.Key) {
		return nil, keyspace.ErrManyRecords
	}
	var c keyspace.Collector
	err := b.EachRecord(tx, c.Add)
	return c.Keys, err
}

// shard is a key space with one batch that is never committed. It notes what it observes.
type shard struct {
	keyspace.Tx
	keyspace.Observer // for the methods that only package generic calls

	t     *testing.T
	heard []string
}

func newShard(t *testing.T) *shard {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	if err != nil {
		t.Fatal(err)
	}
	batch := db.NewIndexedBatch()
	t.Cleanup(func() { batch.Close(); db.Close() })
	b := pebblekv.NewBatch(batch)
	s := &shard{t: t}
	s.Tx = keyspace.Tx{
		NowMS: 1000, LastSlot: kv.Slots - 1, KV: b, Batch: b, Store: keyspace.NewStore(0, kv.Slots-1), Types: types, Observer: s, Budget: math.MaxInt,
	}
	s.must(s.Store.Load(b))
	return s
}

func (s *shard) hear(what string, k *keyspace.Key) error {
	s.heard = append(s.heard, what+" "+string(k.Name))
	return nil
}

func (s *shard) KeyAdded(k *keyspace.Key) error             { return s.hear("added", k) }
func (s *shard) KeyDropping(k *keyspace.Key) error          { return s.hear("dropping", k) }
func (s *shard) KeyRemoving(k *keyspace.Key) error          { return s.hear("removing", k) }
func (s *shard) KeyRenamed(k *keyspace.Key, _ []byte) error { return s.hear("renamed", k) }
func (*shard) KeyChanged(*keyspace.Key)                     {}

func (s *shard) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *shard) create(name string, items int) *keyspace.Key {
	b := newBag(7)
	b.Name, b.Type, b.Length = []byte(name), typeBag, uint64(items)
	s.must(s.Register(&b.Key))
	for i := range items {
		s.must(s.Batch.Set(binary.BigEndian.AppendUint16(append(slices.Clip(b.Prefix), 'Z'), uint16(i)), []byte("x")))
	}
	return &b.Key
}

// restart writes everything, and forgets it.
func (s *shard) restart() {
	s.must(errors.Join(s.Store.FlushKeys(s.Batch), s.Store.FlushRemoved(s.Batch)))
	s.Store.Reset()
	s.must(s.Store.Load(s.KV))
}

// expect compares all records, except those of the shard and its sections, with want.
func (s *shard) expect(want ...string) {
	s.t.Helper()
	s.restart()
	var got []string
	lo, hi := kv.SlotBounds(0, kv.Slots-1)
	s.must(s.Scan(lo, hi, func(key, value []byte) (bool, error) {
		text, err := types.PrintValue(key, value)
		if tag, _ := keyspace.SystemTag(key); tag != kv.SystemState && tag != kv.SystemSection {
			got = append(got, regexp.MustCompile(` (slot|hash)=\w+`).ReplaceAllString(keyspace.PrintKey(key, types[0].PrintKey), "")+": "+text)
		}
		return true, err
	}))
	if !slices.Equal(got, want) {
		s.t.Errorf("the records are\n%s\nnot\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestLifeOfKey(t *testing.T) {
	s := newShard(t)
	s.must(s.SetDeadline(s.create("{t}a", 2), 2000))
	s.expect(`deadline 2000 "{t}a": -`, `head "{t}a": bag expireAtMS=2000 modified=1 number=1 length=2 colour=7`,
		"item #1 0000: x", "item #1 0001: x", `index "{t}a": -`)

	if _, refusal, _ := s.KeyOf([]byte("{t}a"), typeBag+1); refusal != &keyspace.ErrWrongType {
		t.Errorf("as another type, the key gets the refusal %v", refusal)
	}
	k, _, err := s.KeyOf([]byte("{t}a"), typeBag)
	s.must(err)
	s.must(s.Rename(k, []byte("{t}b")))
	s.expect(`deadline 2000 "{t}b": -`, `head "{t}b": bag expireAtMS=2000 modified=2 number=1 length=2 colour=7`,
		"item #1 0000: x", "item #1 0001: x", `index "{t}b": -`)

	s.NowMS = 2000
	if k, err := s.Key([]byte("{t}b")); k != nil || err != nil {
		t.Errorf("at its deadline the key is %v, %v", k, err)
	}
	s.expect()
	if sys := s.Store.Sys; sys.Keys != 0 || sys.Deadlines.Count != 0 {
		t.Errorf("the shard counts %d keys and %d deadlines", sys.Keys, sys.Deadlines.Count)
	}
	if got, want := strings.Join(s.heard, ", "), "added {t}a, dropping {t}a, added {t}b, renamed {t}b, removing {t}b, dropping {t}b"; got != want {
		t.Errorf("the observer has heard %q, not %q", got, want)
	}
}

func TestRemovalIsBounded(t *testing.T) {
	for _, c := range []struct{ items, deleted, ranges int }{
		{keyspace.PointDeleteMax - 1, keyspace.PointDeleteMax - 1, 0},
		{keyspace.PointDeleteMax, 0, 1},
	} {
		s := newShard(t)
		s.must(s.Remove(s.create("k", c.items)))
		if s.Deleted != c.deleted || len(s.Store.Removed) != c.ranges {
			t.Errorf("%d items go as %d records and %d ranges", c.items, s.Deleted, len(s.Store.Removed))
		}
		s.expect()
	}
}

func TestOverspentCallIsUndone(t *testing.T) {
	s := newShard(t)
	s.create("k", 1)
	s.restart()
	point := s.Store.Save(s.Batch)
	s.Budget = 10
	if _, err := s.Measure(s.create("other", 20).Value); !errors.Is(err, keyspace.ErrOverspent) {
		t.Errorf("a walk over 20 records with 10 units ends with %v", err)
	}
	s.Store.Reset()
	s.must(s.Store.Undo(s.Batch, point))
	s.expect(`head "k": bag expireAtMS=0 modified=1 number=1 length=1 colour=7`, "item #1 0000: x", `index "k": -`)
}

func TestUnknownMetadata(t *testing.T) {
	good := newShard(t).create("k", 0).Append(nil)
	for name, meta := range map[string][]byte{
		"another type":    append([]byte{byte(keyspace.TypeList)}, good[1:]...),
		"a newer version": append([]byte{good[0], good[1] + 1}, good[2:]...),
		"a missing byte":  good[:len(good)-1],
		"a further byte":  append(slices.Clip(good), 0),
	} {
		if _, err := types.DecodeKey([]byte("k"), meta); err == nil {
			t.Errorf("metadata with %s is read without an error", name)
		}
	}
}
