package inspect

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/internal/store"
)

// A stream stores many facts twice, so that commands need not scan: counts and bounds in its head, chunks beside its
// entries, and two indexes beside its pending entries. A bug that lets them drift apart may show only much later, and all
// replicas have it alike. The consistency check finds such a bug at once. Tests run it, and so does the deep verification of a backup.
//
// The check trusts no count, bound or cache. state.Check reads all records of a shard in the order of their keys, and
// hands those of each stream to a valueCheck (check_stream.go). That works in two phases, because the order of keys is not the
// order of dependence: for example, consumers (kind 'c') come before their group (kind 'g').
//
//  1. Add decodes each record, and collects its facts.
//  2. Finish computes the counts and bounds again, and returns the first one that differs from the stored one.
//
// For example, suppose that XACK had removed the run at 1-0, but had forgotten its key in the order of claims:
//
//	record                     Add collects
//	group g, with pending=1    the group
//	run 2-0, by ID             one run, with one entry
//	run 2-0, by owner          its owner
//	run 1-0, order of claims   a place for the run at 1-0
//	run 2-0, order of claims   a place for the run at 2-0
//
// The count of pending entries is right. But Finish finds two places for one run, and reports that with the group's name.
// Some records of streams are system keys, which lie apart from their stream: cleanups, manifests and garbage. A Check
// collects those for the whole shard, and compares them with the streams at the end (check_cold.go).
//
// The code relies on these invariants:
//
//   - Each kind of record has a case in valueCheck.Add, in store.PrintValueKey and in PrintValueRecord.
//   - The check and the printer use the decoders of the commands, so there is no second description of a format.
//   - The check never reads the bucket. It compares cold entries only with their manifest and their chunks.

// Check is the consistency check of the system keys that streams keep in a shard.
type Check struct {
	firstSlot uint16
	tier      tierCheck
	cleanups  map[string]bool // the cleanup keys
	unclean   [][]byte        // the cleanup keys that there must be
}

// NewCheck returns the Check of a shard.
func NewCheck(firstSlot uint16) *Check {
	return &Check{firstSlot: firstSlot, tier: newTierCheck(), cleanups: make(map[string]bool)}
}

// Add takes a system key with one of the tags of [SystemRecords].
func (c *Check) Add(key, value []byte) error {
	if key[4] != kv.SystemCleanup {
		return c.tier.add(key, value)
	}
	c.cleanups[string(key)] = true
	return nil
}

// AddValue takes the finished check of a value of any type.
func (c *Check) AddValue(checker keyspace.Checker) {
	v, ok := checker.(*valueCheck)
	if !ok {
		return
	}
	for _, g := range v.groups {
		if g.group != nil && len(g.group.Leftovers) > 0 {
			c.unclean = append(c.unclean, store.CleanupKey(kv.SectionSlot(c.firstSlot, kv.Slot(v.head.Name)), v.head.Name, g.group.Name))
		}
	}
	if v.head.Tier != nil {
		c.tier.streams = append(c.tier.streams, v.cold)
	}
}

// Finish compares the system keys with the streams and with the record of the shard.
func (c *Check) Finish(sys *keyspace.System) error {
	if uint64(len(c.cleanups)) != sys.Cleanups {
		return fmt.Errorf("stream: the shard counts %d cleanups and has %d", sys.Cleanups, len(c.cleanups))
	}
	for _, key := range c.unclean {
		if !c.cleanups[string(key)] {
			return fmt.Errorf("stream: %s is missing", store.PrintKey(key))
		}
	}
	return c.tier.finish(sys, c.firstSlot)
}
