package pop

import (
	"fmt"
	"maps"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The census reads at most so many leases, with so many bytes.
const (
	censusLeases     = 4096
	censusLeaseBytes = 32 << 20
)

// _CENSUSLEASES: the number of the shard's keys without partitions, and then [key, leased elements, key, …], or
// null if the leases are too many to read.
var censusCmd = keyspace.Command{
	Name: "_censusleases", Arity: 1, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.KeyCensus,
	Summary: "Counts the keys of one shard, and the leased elements of each.",
	Run:     keyspace.OnlyOnView(runCensus),
}

func runCensus(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	sys, err := tx.System()
	if err != nil {
		return resp.Value{}, err
	}
	names := resp.Int(int64(sys.Keys - sys.Partitions))
	if sys.Leases.Count > censusLeases {
		return resp.Array(names, resp.Null()), nil
	}
	count := leaseCount{elements: make(map[string]int64)}
	if sys.Leases.Count > 0 {
		err = tx.EachSection(func(sec *keyspace.Section) (bool, error) { return true, count.add(tx, sec) })
	}
	if err != nil || count.bytes > censusLeaseBytes {
		return resp.Array(names, resp.Null()), err
	}
	var pairs []resp.Value
	for _, key := range slices.Sorted(maps.Keys(count.elements)) {
		pairs = append(pairs, resp.BulkString(key), resp.Int(count.elements[key]))
	}
	return resp.Array(names, resp.Array(pairs...)), nil
}

// leaseCount adds up leased elements by their keys.
type leaseCount struct {
	elements map[string]int64
	bytes    int
}

// add counts the leases of a section. It goes backwards through their time index, and stops at the last one. Most
// leases are confirmed at once, so the open ones are the newest, and the tombstones of all others come before them.
func (c *leaseCount) add(tx *keyspace.Tx, sec *keyspace.Section) (err error) {
	if sec.Leases.Count == 0 {
		return nil
	}
	it, err := tx.KV.Iter(keyspace.TimeBounds(sec.Slot, kv.SystemLeaseTime, 0))
	if err != nil {
		return err
	}
	defer func() { err = keyspace.FirstError(err, it.Error(), it.Close()) }()
	step := it.Last
	for left := sec.Leases.Count; left > 0 && c.bytes <= censusLeaseBytes && step(); left, step = left-1, it.Prev {
		_, name := keyspace.TimeOfKey(it.Key())
		if len(name) != timeNameLen {
			return fmt.Errorf("stream: %x is no end of a lease", it.Key())
		}
		l, _, err := readLease(tx, sec.Slot, qualifiedIDOf(name))
		if err != nil {
			return err
		}
		c.elements[string(l.key)] += int64(len(l.elements))
		c.bytes += l.size()
	}
	return nil
}
