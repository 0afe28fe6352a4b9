package tier

import (
	"bytes"

	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
)

// The reads by which a shard's leader finds its work. A cursor is the key at which the next page begins.

// maxPageKeys bounds the hints that one _TIERWORK looks at, due or not.
const maxPageKeys = 16 * cold.PageItems

// _TIERWORK graceMS cursor [LAG]: see cold.WorkCommand and cold.LagCommand.
var tierWork = keyspace.Command{
	Name: "_tierwork", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Lists the streams that have entries to move to the bucket.",
	Run:     store.WithTx(runTierWork),
}

func runTierWork(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	graceMS, ok := command.ParseInt(argv[1])
	if !ok {
		return command.ErrSyntax, nil
	}
	page := workPage{NowMS: tx.NowMS, graceMS: graceMS}
	err := eachBounds(tx, argv[2], func(home uint16) (lo, hi []byte) {
		return keyspace.TagBounds(home, kv.SystemGarbage, kv.SystemTierHint)
	},
		func(lo, hi []byte) (bool, error) { return page.addSection(tx, lo, hi) })
	if err == nil && len(argv) > 3 {
		page.Lagging, err = lagging(tx, page.Streams)
	}
	if err != nil {
		return resp.Value{}, err
	}
	l, err := tx.Loaded()
	page.Sweep = page.Sweep || err == nil && l.Stale(tx.NowMS)
	return page.Reply(), err
}

// workPage is the reply of a _TIERWORK that is being built.
type workPage struct {
	cold.Work
	graceMS          int64
	hints, nameBytes int
}

// addSection adds the garbage, orphans and hints in [lo, hi), which lie in one section. It reports whether the page has room
// for more. The leader asks five times a second and most sections are empty, so one iterator serves all three kinds.
func (p *workPage) addSection(tx *store.Tx, lo, hi []byte) (more bool, err error) {
	it, err := tx.KV.Iter(lo, hi)
	if err != nil {
		return false, err
	}
	defer func() { err = keyspace.FirstError(err, it.Close()) }()
	for ok := it.First(); ok; {
		key := it.Key()
		if tag := key[SystemKeyLen-1]; tag != kv.SystemTierHint {
			p.Garbage, p.Sweep = p.Garbage || tag == kv.SystemGarbage, p.Sweep || tag == kv.SystemOrphans
			ok = it.SeekGE(append(bytes.Clone(key[:SystemKeyLen-1]), tag+1))
			continue
		}
		if p.hints++; p.hints > maxPageKeys || len(p.Streams) == cold.PageItems || p.nameBytes > cold.BlockBytes {
			p.Next = bytes.Clone(key)
			return false, nil
		}
		r, name := keyspace.NewReader(it.Value()), key[SystemKeyLen:]
		if sinceMS := int64(r.Uvarint()); sinceMS == 0 || p.NowMS-sinceMS >= p.graceMS {
			p.Streams, p.nameBytes = append(p.Streams, bytes.Clone(name)), p.nameBytes+len(name)
		}
		if err := r.Err("hint", name); err != nil {
			return false, err
		}
		ok = it.Next()
	}
	return true, it.Error()
}

// _TIERSEGMENTS cursor: see cold.SegmentsCommand.
var tierSegments = keyspace.Command{
	Name: "_tiersegments", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "server",
	Summary: "Lists the segments of all streams of a shard.",
	Run:     store.WithTx(runTierSegments),
}

func runTierSegments(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	var page cold.SegmentPage
	size := 0
	err := eachTagged(tx, kv.SystemSegment, argv[1], func(key, value []byte) (bool, error) {
		if len(page.Segments) == cold.PageItems || size > cold.BlockBytes {
			page.Next = bytes.Clone(key)
			return false, nil
		}
		s, err := store.DecodeSegment(key, value)
		page.Segments, size = append(page.Segments, s), size+len(value)
		return true, err
	})
	return page.Reply(), err
}

// eachTagged calls f on the system keys with a tag of all sections, from cursor on, until f returns false or an error.
func eachTagged(tx *store.Tx, tag byte, cursor []byte, f func(key, value []byte) (bool, error)) error {
	return eachRange(tx, cursor, func(home uint16) (lo, hi []byte) { return keyspace.TagBounds(home, tag, tag) }, f)
}

// eachRange is eachTagged for any range of each section.
func eachRange(tx *store.Tx, cursor []byte, bounds func(home uint16) (lo, hi []byte), f func(key, value []byte) (bool, error)) error {
	return eachBounds(tx, cursor, bounds, func(lo, hi []byte) (bool, error) {
		more := true
		err := tx.Scan(lo, hi, func(key, value []byte) (_ bool, err error) {
			more, err = f(key, value)
			return more, err
		})
		return more, err
	})
}

// eachBounds calls f on the bounds of each section, from cursor on, until f returns false or an error. It does
// nothing in a shard that has never had tiering.
func eachBounds(tx *store.Tx, cursor []byte, bounds func(home uint16) (lo, hi []byte), f func(lo, hi []byte) (bool, error)) error {
	sys, err := tx.System()
	more := err == nil && sys.Tiered
	for slot := int(tx.FirstSlot); more && err == nil && slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		lo, hi := bounds(uint16(slot))
		if bytes.Compare(cursor, hi) >= 0 {
			continue
		}
		if bytes.Compare(cursor, lo) > 0 {
			lo = cursor
		}
		more, err = f(lo, hi)
	}
	return err
}
