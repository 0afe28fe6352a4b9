package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/node/placement"
	"millrace/state"
	"millrace/transfer/backup/internal/paged"
)

const (
	// cacheBytes bounds the pages of the state that an export holds in memory.
	cacheBytes = 64 << 20
	// sortBytes bounds the metadata of one slot that is sorted in memory. The rest goes to TMPDIR.
	sortBytes = 8 << 20
	// sortedPrefix begins the keys of that metadata in the scratch database. It is above those of a paged.Overlay.
	sortedPrefix = 0xF8
)

// A shardSource has the state of a shard as the backup has found it, before the records that lead to a point.
type shardSource interface {
	// fetch is a paged.Source for a request within the shard.
	fetch(context.Context, paged.Request) ([]*paged.Page, error)
	// eachName calls visit with each name whose metadata has a key in [lo, hi), and perhaps with others.
	eachName(ctx context.Context, lo, hi []byte, visit func(name []byte)) error
}

// lazyState is the state of all shards at a point. It fetches only what is read. The changes that records have made since
// the backup are in a scratch database.
type lazyState struct {
	shards  []placement.Shard
	sources []shardSource // one for each shard
	db      *pebble.DB
	cache   *paged.Cache
	view    coldView
	// replaying is true while the records of an archive are applied.
	replaying bool
	level     uint8 // the active feature level at the point
}

// withState calls use with the state at p, in which no transaction and no change of a partitioned stream is under way.
func (r *Repository) withState(ctx context.Context, p *Point, use func(*lazyState) error) error {
	return r.inScratch(ctx, p, func(m *placement.Map, dir string, db *pebble.DB) error {
		s := &lazyState{shards: m.Shards, db: db, level: m.Level}
		s.sources = r.sourcesOf(p, m, dir, &s.replaying)
		s.cache = paged.NewCache(func(r paged.Request) ([]*paged.Page, error) { return s.fetch(ctx, r) }, cacheBytes)
		s.view = r.newColdView(ctx, paged.Overlay{Cache: s.cache, Local: pebblekv.Reader{R: db}})
		err := r.advance(ctx, p, m, s)
		if err == nil {
			err = use(s)
		}
		return s.view.explain(err)
	})
}

func (r *Repository) sourcesOf(p *Point, m *placement.Map, dir string, scattered *bool) (sources []shardSource) {
	read := int64(0)
	onRead := func(bytes int64) {
		read += bytes
		r.report(read, 0)
	}
	for i, s := range m.Shards {
		if p.live != nil {
			sources = append(sources, liveShard{p.live, p.live.views[i]})
			continue
		}
		spans, pieces := p.Backup.Spans[s.ID], p.Backup.State[s.ID]
		sources = append(sources, &storedShard{repository: r, shard: s.ID, spans: spans, pieces: pieces, dir: dir, parts: make([]part, len(spans)+len(pieces)), onRead: onRead, scattered: scattered})
	}
	return sources
}

// advance applies the records up to p, and settles the state. It does so in all shards whichever keys are wanted,
// because any shard may have an open intent that writes to them.
func (r *Repository) advance(ctx context.Context, p *Point, m *placement.Map, s *lazyState) error {
	s.replaying = len(p.segments) > 1
	for _, shard := range m.Shards {
		rebuilder := newRebuilder(shard, s.db)
		err := r.eachContent(ctx, p.records(shard.ID), func(piece []byte) error {
			return s.write(func(b kv.Batch) error { return rebuilder.RecordsOn(b, piece, p.Time.UnixMilli()) })
		})
		if err != nil {
			return err
		}
		if err := keepAhead(s.write, shard, p); err != nil {
			return err
		}
	}
	s.replaying = false
	c := newScratchCluster(s.view, s.write, m, p.Time.UnixMilli())
	return c.settle(ctx)
}

// write is a writer.
func (s *lazyState) write(fill func(kv.Batch) error) error {
	return writerOf(s.db)(func(local kv.Batch) error { return fill(paged.NewBatch(s.cache, local)) })
}

// within narrows [lo, hi) to a shard, and reports whether anything is left.
func within(s placement.Shard, lo, hi []byte) (from, to []byte, ok bool) {
	from, to = kv.SlotBounds(s.First, s.Last)
	from, to = slices.MaxFunc([][]byte{from, lo}, bytes.Compare), slices.MinFunc([][]byte{to, hi}, bytes.Compare)
	return from, to, bytes.Compare(from, to) < 0
}

// fetch passes a request to the shard at the end that it asks for.
func (s *lazyState) fetch(ctx context.Context, r paged.Request) ([]*paged.Page, error) {
	order := slices.All(s.shards)
	if r.Backward {
		order = slices.Backward(s.shards)
	}
	for i, shard := range order {
		if lo, hi, ok := within(shard, r.Lo, r.Hi); ok {
			r.Lo, r.Hi = lo, hi
			return s.sources[i].fetch(ctx, r)
		}
	}
	return nil, errors.New("a key is of no shard")
}

// A Selection chooses keys by their stored names.
type Selection struct {
	Wanted func(name []byte) bool
	// Names or Slots, if set, say where all wanted keys are. Otherwise the names of all keys are read.
	Names [][]byte
	Slots []uint16
	// Most says that nearly all keys are wanted, so that it does not pay to read the names first.
	Most bool
}

// A keyRange is the keys in [lo, hi).
type keyRange struct{ lo, hi []byte }

// headsOf returns the range of the metadata in a slot.
func headsOf(slot uint16) keyRange {
	lo, _ := kv.SlotBounds(slot, slot)
	return keyRange{lo, binary.BigEndian.AppendUint16(slices.Clip(lo), keyspace.ValueLen)}
}

// ranges returns ranges that have the metadata of all wanted keys, in order.
func (sel *Selection) ranges() (all []keyRange) {
	for _, name := range sel.Names {
		if len(name) > keyspace.MaxKeyLen {
			continue
		}
		key := keyspace.MetaKey(name)
		all = append(all, keyRange{key, paged.Successor(key)})
	}
	for _, slot := range sel.Slots {
		all = append(all, headsOf(slot))
	}
	if sel.Names == nil && sel.Slots == nil {
		lo, hi := kv.SlotBounds(0, kv.Slots-1)
		return []keyRange{{lo, hi}}
	}
	slices.SortFunc(all, func(a, b keyRange) int { return bytes.Compare(a.lo, b.lo) })
	return all
}

// VisitKeys calls visit once for each wanted key at p, with the shard that has it. It first finishes the transactions and the changes of
// partitioned streams that are under way, and puts leased elements back. The view can read the keys of all shards, and fetches only those that are read.
// The keys of a slot come in the order in which they were created, which is that of their records.
func (r *Repository) VisitKeys(ctx context.Context, p *Point, sel Selection, visit func(view kv.Reader, shard *state.State, name []byte) error) error {
	ranges := sel.ranges()
	return r.withState(ctx, p, func(s *lazyState) error {
		for i, shard := range s.shards {
			machine := state.New(shard.First, shard.Last)
			machine.SetLevel(s.level)
			for _, wanted := range ranges {
				lo, hi, ok := within(shard, wanted.lo, wanted.hi)
				if !ok {
					continue
				}
				if err := s.returnLeases(shard, keyRange{lo, hi}, sel.Wanted, p); err != nil {
					return err
				}
				slots, err := s.slotsWith(ctx, i, keyRange{lo, hi}, &sel)
				for j := 0; err == nil && j < len(slots); j++ {
					heads := headsOf(slots[j])
					if sel.Names != nil {
						heads = wanted
					}
					err = s.visitHeads(heads, sel.Wanted, func(view kv.Reader, name []byte) error {
						if err := ctx.Err(); err != nil {
							return err
						}
						return visit(view, machine, name)
					})
				}
				if err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// returnLeases puts back the leased elements of the wanted keys in a range of a shard. Nobody knows whether their workers have got them.
func (s *lazyState) returnLeases(shard placement.Shard, in keyRange, wanted func([]byte) bool, p *Point) error {
	first, last := binary.BigEndian.Uint16(in.lo), min(binary.BigEndian.Uint16(in.hi), shard.Last)
	return s.write(func(b kv.Batch) error {
		return state.New(shard.First, shard.Last).ReturnLeases(b, p.ByClocks().UnixMilli(), first, last, wanted)
	})
}

// slotsWith returns the slots that may have wanted keys in a range of the shard with an index.
func (s *lazyState) slotsWith(ctx context.Context, shard int, in keyRange, sel *Selection) (slots []uint16, err error) {
	var found [kv.Slots]bool
	note := func(name []byte) {
		if sel.Wanted(name) {
			found[kv.Slot(name)] = true
		}
	}
	if !sel.Most {
		if err := s.sources[shard].eachName(ctx, in.lo, in.hi, note); err != nil {
			return nil, err
		}
		err := scan(pebblekv.Reader{R: s.db}, in, func(key, _ []byte) error { // records may have created keys
			if name, ok := keyspace.ParseMetaKey(key); ok {
				note(name)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	for slot := s.shards[shard].First; slot <= s.shards[shard].Last; slot++ {
		if !sel.Most && !found[slot] {
			continue
		}
		if heads := headsOf(slot); bytes.Compare(heads.lo, in.hi) < 0 && bytes.Compare(in.lo, heads.hi) < 0 {
			slots = append(slots, slot)
		}
	}
	return slots, nil
}

func scan(r kv.Reader, in keyRange, visit func(key, value []byte) error) error {
	tx := keyspace.Tx{KV: r}
	return tx.Scan(in.lo, in.hi, func(key, value []byte) (bool, error) { return true, visit(key, value) })
}

// visitHeads visits the wanted keys whose metadata is in a range of one slot. It sorts them by the numbers of their values first,
// because a numbered database is one slot of any size, which is then fetched in one pass.
func (s *lazyState) visitHeads(heads keyRange, wanted func([]byte) bool, visit func(kv.Reader, []byte) error) error {
	prefix := append([]byte{sortedPrefix}, heads.lo[:2]...)
	b := s.db.NewIndexedBatch()
	defer b.Close()
	err := scan(s.view, heads, func(key, metadata []byte) error {
		name, _ := keyspace.ParseMetaKey(key)
		if !wanted(name) {
			return nil
		}
		number, err := state.ValueNumber(name, metadata)
		if err != nil {
			return err
		}
		if b.Len() > sortBytes {
			if err := b.Commit(pebble.NoSync); err != nil {
				return err
			}
			b.Reset()
		}
		return b.Set(append(binary.BigEndian.AppendUint64(slices.Clip(prefix), number), key...), metadata, nil)
	})
	if err != nil || b.Empty() {
		return err
	}
	return scan(pebblekv.Reader{R: b}, keyRange{prefix, keyspace.After(prefix)}, func(sorted, metadata []byte) error {
		key := bytes.Clone(sorted[len(prefix)+8:])
		name, _ := keyspace.ParseMetaKey(key)
		view := s.view
		view.Reader = withHead{view.Reader, key, metadata}
		return visit(view, name)
	})
}

// withHead is a reader that has one record at hand, whose page may have left the cache.
type withHead struct {
	kv.Reader
	key, value []byte
}

func (r withHead) Get(key []byte) ([]byte, bool, error) {
	if bytes.Equal(key, r.key) {
		return bytes.Clone(r.value), true, nil
	}
	return r.Reader.Get(key)
}
