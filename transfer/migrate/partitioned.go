package migrate

import (
	"errors"
	"slices"
	"strconv"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// An RDB file, and the JSON lines of release 0.2, have a partitioned stream merged into an ordinary one. An ordinary value never
// replaces a partitioned stream. partitioned_lines.go and partitioned_load.go handle the files that keep the partitions.

var errPartitionedTarget = errors.New("the cluster has a partitioned stream under this name, which an import does not replace: delete it first, or leave it out with --match")

// lostPartitions follows LeftOut in the kind of the Count of merged streams.
const lostPartitions = "the partitions of streams, which become ordinary ones with the same IDs"

// noteMergedGroups counts the merged stream k if one of its groups has gone back.
func (t *Tally) noteMergedGroups(k *rdb.Key) {
	if slices.ContainsFunc(k.Stream.Groups, func(g rdb.Group) bool { return g.EntriesRead < 0 }) {
		t.Add(rewound, string(k.Name))
	}
}

// partitioned reports whether s are the settings of a partitioned stream.
func (s settings) partitioned() bool { return s.number("partitions") > 0 }

// checkReplaceable returns an error if key is a partitioned stream in the target.
func (im *Import) checkReplaceable(key string) error {
	s, err := readSettings(im.target, key)
	if s.partitioned() {
		return errPartitionedTarget
	}
	return err
}

// isMerged reports whether s is the export of a partitioned stream, and key is partitioned in the target too.
// A comparison then sees the target's stream as an export would write it.
func (im *Import) isMerged(key string, s *rdb.Stream) (bool, error) {
	if s.Partitions == 0 {
		return false, nil
	}
	here, err := readSettings(im.target, key)
	return here.partitioned(), err
}

// sameMergedPosition reports whether an export would place a group of the partitioned stream key at exported: before its
// oldest entry that is pending, parked or unread. row is the group's row of XINFO GROUPS. Two positions without an
// entry between them are the same.
func (im *Import) sameMergedPosition(key string, row resp.Value, exported streamid.ID) (bool, error) {
	position := idOf(admin.Field(row, "last-delivered-id")) // it is below all parked and unread entries
	oldest, err := im.target.do("XPENDING", key, field(row, "name"), "-", "+", "1")
	if err != nil {
		return false, err
	}
	if len(oldest.Elems) > 0 {
		if before := streamid.PositionBefore(idOf(oldest.Elems[0].Elems[0])); before.Less(position) {
			position = before
		}
	}
	low, high := position, exported
	if low.Compare(high) > 0 {
		low, high = high, low
	}
	if low == high {
		return true, nil
	}
	between, err := im.target.do("XRANGE", key, "("+low.String(), high.String(), "COUNT", "1")
	return len(between.Elems) == 0, err
}

// maxMergedLimit is the greatest sum of limits that an export states. It has OFF in place of a greater one.
const maxMergedLimit = 1 << 53

// merged returns the settings of a partitioned stream as an export states them, with the sums of the partitions' limits.
func (s settings) merged() settings {
	partitions := uint64(s.number("partitions"))
	if !admin.Field(s.policy, "origin-cut").IsNull() {
		partitions++
	}
	s.policy.Elems = slices.Clone(s.policy.Elems)
	for pair := range slices.Chunk(s.policy.Elems, 2) {
		if !slices.Contains([]string{"trim-maxlen", "trim-maxbytes", "full-bytes"}, admin.Plain(pair[0])) {
			continue
		}
		switch n, err := strconv.ParseUint(admin.Plain(pair[1]), 10, 64); {
		case err != nil: // it is not set
		case n > maxMergedLimit/partitions:
			pair[1] = resp.Null()
		default:
			pair[1] = resp.Int(int64(n * partitions))
		}
	}
	return s
}
