package stream

import (
	"bytes"
	"encoding/binary"

	"millrace/command"
	"millrace/internal/cold"
	"millrace/kv"
	"millrace/resp"
)

// The reads by which a shard's leader finds its work. A cursor is the key at which the next page begins.

// maxPageKeys bounds the hints that one _TIERWORK looks at, due or not.
const maxPageKeys = 16 * cold.PageItems

// eachTagged calls f on the system keys with a tag of all sections, from cursor on, until f returns false or an error.
func (tx *Tx) eachTagged(tag byte, cursor []byte, f func(key, value []byte) (bool, error)) error {
	return tx.eachRange(cursor, func(home uint16) (lo, hi []byte) { return tagBounds(home, tag, tag) }, f)
}

// eachRange is eachTagged for any range of each section. It finds nothing in a shard that has never had tiering.
func (tx *Tx) eachRange(cursor []byte, bounds func(home uint16) (lo, hi []byte), f func(key, value []byte) (bool, error)) error {
	sys, err := tx.system()
	more := err == nil && sys.tiered
	for slot := int(tx.firstSlot); more && err == nil && slot <= int(tx.lastSlot); slot = kv.NextSection(slot) {
		lo, hi := bounds(uint16(slot))
		if bytes.Compare(cursor, hi) >= 0 {
			continue
		}
		if bytes.Compare(cursor, lo) > 0 {
			lo = cursor
		}
		err = tx.scan(lo, hi, func(key, value []byte) (_ bool, err error) {
			more, err = f(key, value)
			return more, err
		})
	}
	return err
}

// _TIERWORK graceMS cursor: see cold.WorkCommand.
var tierWork = Command{
	Command: command.Command{
		Name: "_tierwork", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Lists the streams that have entries to move to the bucket.",
	},
	Run: runTierWork,
}

func runTierWork(tx *Tx, argv [][]byte) (resp.Value, error) {
	graceMS, ok := command.ParseInt(argv[1])
	if !ok {
		return command.ErrSyntax, nil
	}
	w, keys, nameBytes := cold.Work{NowMS: tx.NowMS}, 0, 0
	err := tx.eachTagged(kv.SystemTierHint, argv[2], func(key, value []byte) (bool, error) {
		if keys++; keys > maxPageKeys || len(w.Streams) == cold.PageItems || nameBytes > cold.BlockBytes {
			w.Next = bytes.Clone(key)
			return false, nil
		}
		r, name := readRecord(value), key[systemKeyLen:]
		if sinceMS := int64(r.Uvarint()); sinceMS == 0 || tx.NowMS-sinceMS >= graceMS {
			w.Streams, nameBytes = append(w.Streams, bytes.Clone(name)), nameBytes+len(name)
		}
		return true, r.err("hint", name)
	})
	if err != nil || len(argv[2]) > 0 {
		return w.Reply(), err
	}
	found := func(yes *bool) func(_, _ []byte) (bool, error) {
		return func(_, _ []byte) (bool, error) {
			*yes = true
			return false, nil
		}
	}
	l, err := tx.loaded()
	if err == nil {
		w.Sweep = l.stale(tx.NowMS)
		err = firstError(tx.eachTagged(kv.SystemOrphans, nil, found(&w.Sweep)), tx.eachTagged(kv.SystemGarbage, nil, found(&w.Garbage)))
	}
	return w.Reply(), err
}

// _TIERGARBAGE graceMS cursor: see cold.GarbageCommand.
var tierGarbage = Command{
	Command: command.Command{
		Name: "_tiergarbage", Arity: 3, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Lists the objects that no stream uses any more.",
	},
	Run: runTierGarbage,
}

func runTierGarbage(tx *Tx, argv [][]byte) (resp.Value, error) {
	graceMS, ok := command.ParseInt(argv[1])
	if !ok || graceMS < 0 {
		return command.ErrSyntax, nil
	}
	page := cold.GarbagePage{NowMS: tx.NowMS}
	old := func(home uint16) (lo, hi []byte) {
		lo = kv.SystemKey(home, kv.SystemGarbage)
		return lo, binary.BigEndian.AppendUint64(bytes.Clone(lo), uint64(max(tx.NowMS-graceMS+1, 0)))
	}
	err := tx.eachRange(argv[2], old, func(key, value []byte) (bool, error) {
		if len(page.Objects) == cold.PageItems {
			page.Next = bytes.Clone(key)
			return false, nil
		}
		g, err := decodeGarbage(key, value)
		page.Objects = append(page.Objects, g)
		return true, err
	})
	return page.Reply(), err
}

// _TIERSEGMENTS cursor: see cold.SegmentsCommand.
var tierSegments = Command{
	Command: command.Command{
		Name: "_tiersegments", Arity: 2, Flags: command.ReadOnly | command.Internal, Group: "server",
		Summary: "Lists the segments of all streams of a shard.",
	},
	Run: runTierSegments,
}

func runTierSegments(tx *Tx, argv [][]byte) (resp.Value, error) {
	var page cold.SegmentPage
	size := 0
	err := tx.eachTagged(kv.SystemSegment, argv[1], func(key, value []byte) (bool, error) {
		if len(page.Segments) == cold.PageItems || size > cold.BlockBytes {
			page.Next = bytes.Clone(key)
			return false, nil
		}
		s, err := decodeSegment(key, value)
		page.Segments, size = append(page.Segments, s), size+len(value)
		return true, err
	})
	return page.Reply(), err
}
