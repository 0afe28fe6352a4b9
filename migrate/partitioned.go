package migrate

import (
	"errors"
	"slices"

	"millrace/admin"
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

// isPartitioned reports whether a server says that key is a partitioned stream. If it fails, so does the next command.
func isPartitioned(server *pool, key string) (is bool) {
	_ = server.with(func(c *admin.Conn) error {
		replies, err := c.Pipeline([]string{"XPART", "INFO", key})
		if err != nil {
			return err
		}
		if err = firstRefusal(replies); admin.Passing(err) {
			return err
		}
		is = err == nil
		return nil
	})
	return is
}
