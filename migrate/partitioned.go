package migrate

import (
	"errors"
	"slices"

	"millrace/stream/rdb"
)

// A partitioned stream takes no IDs from outside. So an export merges it into an ordinary stream, and an import never writes to one.

var errPartitionedTarget = errors.New("the cluster has a partitioned stream under this name, which an import does not replace: delete it first, or leave it out with --match")

// notePartitioned counts k if it is a merged stream.
func (t *Tally) notePartitioned(k *rdb.Key) {
	if k.Stream == nil || k.Stream.Partitions == 0 {
		return
	}
	t.Add("partitioned streams that become ordinary ones, with the same IDs", string(k.Name))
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
