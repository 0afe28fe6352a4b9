package streams

import (
	"encoding/binary"
	"hash/fnv"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// censusConsumers bounds the consumers of a group that the census tells apart in one partition.
const censusConsumers = 256

// _CENSUSPARTS from key [key …]: the number of keys that are finished, and the rows of the first partitions. A key that is no
// partition has a null row. If there is one row more than finished keys, its last groups are missing, and the next call
// begins with that key. from is the least name of a group in the first row.
var censusParts = keyspace.Command{
	Command: command.Command{
		Name: "_censusparts", Arity: -3, Flags: command.ReadOnly | command.Internal, Group: "server", Level: level.Three,
		Keys:    command.Keys{First: 2, Last: -1, Step: 1, Access: "RO"},
		Summary: "Describes some partitions of a stream.",
	},
	Run: withTx(runCensusParts),
}

func runCensusParts(tx *Tx, argv [][]byte) (resp.Value, error) {
	c, from, finished := censusWalk{tx: tx}, argv[1], int64(0)
	var rows []resp.Value
	for _, name := range argv[2:] {
		h, err := c.stream(name)
		if err != nil {
			return resp.Value{}, err
		}
		row, more := resp.Null(), false
		if h.isPartition() {
			groups, err := c.groups(h, from)
			if err != nil {
				return resp.Value{}, err
			}
			row, more = censusRow(h, groups), len(groups.Elems) > 0 && c.work >= censusStep
		}
		if rows, from = append(rows, row), nil; !more {
			finished++
		}
		if c.work >= censusStep {
			break
		}
	}
	return resp.Array(resp.Int(finished), resp.Array(rows...)), nil
}

// pendingIn returns the number of pending entries in all groups of the partition h.
func (c *censusWalk) pendingIn(h *Head) (n uint64, err error) {
	err = c.eachGroup(h, nil, func(g *group) (bool, error) {
		n += g.pending
		return true, nil
	})
	return n, err
}

// consumerHashes returns eight bytes for each of the first consumers of a partition's group. One consumer reads from
// many partitions, so their numbers cannot be added up.
func (c *censusWalk) consumerHashes(h *Head, g *group) (hashes []byte, err error) {
	if !h.isPartition() {
		return nil, nil
	}
	note := func(name []byte) {
		sum := fnv.New64a()
		_, _ = sum.Write(name) // never fails
		hashes = binary.BigEndian.AppendUint64(hashes, sum.Sum64())
	}
	for _, member := range g.members {
		note(member.name)
	}
	if g.consumers == uint64(len(g.members)) {
		return hashes, nil
	}
	lo, end := appendGIDKey(nil, h.Prefix, kindConsumer, g.gid), c.work+censusConsumers
	err = c.tx.scanHot(lo, keyspace.After(lo), func(_, value []byte) (bool, error) {
		other, err := decodeConsumer(value)
		if err != nil {
			return false, err
		}
		note(other.name)
		c.read(other.name)
		return c.work < end, nil
	})
	return hashes, err
}
