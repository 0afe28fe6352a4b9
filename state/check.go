package state

import (
	"encoding/binary"
	"fmt"
	"math"
	"strings"

	"millrace/internal/format/database"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/state/pop"
	"millrace/state/script"
	"millrace/stream"
)

// Check reads all keys of the slots first to last and returns the first disagreement
// among them, or nil. It verifies that every count is right, that every bound holds, that
// a pending entry has its key in each index and no index has other keys, and that deleted
// names and groups have left no keys.
//
// Check is for tests and for inspecting data directories. It keeps the records of one value
// and the metadata of one slot in memory, and the manifests of the shard. It does not read cold entries.
func Check(r kv.Reader, first, last uint16) error {
	sys, err := keyspace.LoadSystem(r, first)
	if err != nil {
		return err
	}
	it, err := r.Iter(kv.SlotBounds(first, last))
	if err != nil {
		return err
	}
	c := shardCheck{
		first: first, streams: stream.NewCheck(first), keys: make(map[uint64]*valueCheck),
		sections: make(map[uint16]*keyspace.Section), counted: make(map[uint16]*keyspace.Section),
		deadlines: newTimesCheck("deadline", first), agenda: newTimesCheck("time on the agenda", first),
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = c.add(it.Key(), it.Value())
	}
	if err == nil {
		err = c.finish(sys)
	}
	return keyspace.FirstError(err, it.Error(), it.Close())
}

// valueCheck is the check of one key.
type valueCheck struct {
	key *keyspace.Key
	keyspace.Checker
}

// shardCheck collects the keys of a shard.
type shardCheck struct {
	value     *valueCheck            // the value of the latest record; nil before the first
	keys      map[uint64]*valueCheck // of the slot, by the numbers of their values, until these are verified
	names     uint64                 // names so far
	index     indexCheck
	deadlines timesCheck
	agenda    timesCheck
	streams   *stream.Check
	scripts   script.Check
	leases    pop.Check
	highest   uint64 // greatest number of a modification of any key
	first     uint16 // slot of the shard
	// sections are the records of the sections, and counted is what these should say; both by the slot of
	// their system keys.
	sections, counted map[uint16]*keyspace.Section
	partitioned       bool // whether there is a root or a partition
}

// add takes the next key of the shard.
func (c *shardCheck) add(key, value []byte) error {
	if keyspace.TooShort(key) {
		return fmt.Errorf("stream: key %x is too short", key)
	}
	n := int(binary.BigEndian.Uint16(key[2:]))
	if n > keyspace.ValueLen { // all records of the values of a slot come before
		if err := c.finishValues(); err != nil {
			return err
		}
	}
	if err := c.index.enter(binary.BigEndian.Uint16(key)); err != nil {
		return err
	}
	slot := binary.BigEndian.Uint16(key)
	switch {
	case n == kv.SystemLen && key[4] == kv.SystemExpiry:
		c.count(slot).Deadlines.Count++
		return c.deadlines.add(key)
	case n == kv.SystemLen && key[4] == kv.SystemAgenda:
		c.count(slot).Agenda.Count++
		return c.agenda.add(key)
	case n == kv.SystemLen && key[4] == kv.SystemSection:
		s, err := keyspace.DecodeSection(slot, value)
		c.sections[slot] = s
		return err
	case n == kv.SystemLen:
		return c.addSystem(key, value)
	case n == keyspace.IndexLen:
		return c.index.add(key, value)
	case n == keyspace.ValueLen && len(key) > keyspace.ValuePrefixLen:
		return c.addRecord(key, value)
	case len(key) != 4+n || string(key) != string(keyspace.MetaKey(key[4:])):
		return fmt.Errorf("stream: key %x is not of a head", key)
	}
	return c.addKey(key[4:], value)
}

// addSystem takes a system key that is none of the key space's own.
func (c *shardCheck) addSystem(key, value []byte) (err error) {
	slot := binary.BigEndian.Uint16(key)
	switch ownerOf(key) {
	case &stream.Records:
		if key[4] == kv.SystemCleanup {
			c.count(slot).Cleanups++
		}
		return c.streams.Add(key, value)
	case &script.Records:
		return c.scripts.Add(c.first, key, value)
	case &pop.Records:
		return c.leases.Add(key, value, c.first, c.count(slot))
	case nil:
		return nil
	}
	return CheckRecord(key, value)
}

// addKey takes the metadata of a key. Its value has no records so far: those of a slot come after the metadata of all its keys.
func (c *shardCheck) addKey(name, value []byte) error {
	k, err := types.DecodeKey(name, value)
	switch {
	case err != nil:
		return err
	case c.keys[k.Number] != nil:
		return fmt.Errorf("stream: %q and %q have the same value", name, c.keys[k.Number].key.Name)
	case k.ExpireAtMS != 0:
		c.deadlines.heads[string(k.Name)] = k.ExpireAtMS
	}
	if atMS := stream.AgendaMS(k); atMS != 0 {
		c.agenda.heads[string(k.Name)] = atMS
	}
	c.count(kv.SectionSlot(c.first, kv.Slot(name))).Keys++
	if database.Of(name) != 0 {
		c.count(kv.SectionSlot(c.first, kv.Slot(name))).Database.Keys++
	}
	if k.Hidden {
		c.count(kv.SectionSlot(c.first, kv.Slot(name))).Partitions++
	}
	c.partitioned = c.partitioned || k.Partitioned
	c.highest = max(c.highest, k.Number, k.Modified)
	c.keys[k.Number] = &valueCheck{k, types.Content(k).NewChecker()}
	c.index.names[string(name)] = true
	c.names++
	return nil
}

// addRecord takes a record of a value.
func (c *shardCheck) addRecord(key, value []byte) error {
	number := binary.BigEndian.Uint64(key[4:])
	if c.value == nil || c.value.key.Number != number {
		if err := c.finishValue(c.value); err != nil {
			return err
		}
		if c.value = c.keys[number]; c.value == nil {
			return fmt.Errorf("%s: a key without a head", PrintKey(key))
		}
	}
	kind, t := key[keyspace.ValuePrefixLen], types.Of(c.value.key.Type)
	if strings.IndexByte(t.Kinds, kind) < 0 {
		return fmt.Errorf("%s: %s %q has a record of another type", PrintKey(key), t.Name, c.value.key.Name)
	}
	if err := c.value.Add(kind, key[keyspace.ValuePrefixLen+1:], value); err != nil {
		return fmt.Errorf("%s: %w", PrintKey(key), err)
	}
	return nil
}

// finishValue verifies a value whose records have all been added.
func (c *shardCheck) finishValue(v *valueCheck) error {
	if v == nil {
		return nil
	}
	delete(c.keys, v.key.Number)
	if err := v.Finish(); err != nil {
		return fmt.Errorf("%s %q: %w", TypeName(v.key.Type), v.key.Name, err)
	}
	c.streams.AddValue(v.Checker)
	return nil
}

// finishValues verifies the last values of a slot: that of the latest record, and those without
// records.
func (c *shardCheck) finishValues() error {
	err := c.finishValue(c.value)
	c.value = nil
	for _, v := range c.keys {
		err = keyspace.FirstError(err, c.finishValue(v))
	}
	return err
}

// finish verifies the last slot and the counts of the shard.
func (c *shardCheck) finish(sys *keyspace.System) error {
	if err := c.finishValues(); err != nil {
		return err
	}
	if c.highest > sys.Modified {
		return fmt.Errorf("stream: the shard counts %d modifications, but a head has number %d", sys.Modified, c.highest)
	}
	if err := keyspace.FirstError(c.deadlines.finish(&sys.Deadlines), c.agenda.finish(&sys.Agenda)); err != nil {
		return err
	}
	if err := c.index.finish(); err != nil {
		return err
	}
	if c.names != sys.Keys {
		return fmt.Errorf("stream: the shard counts %d names and has %d", sys.Keys, c.names)
	}
	return keyspace.FirstError(c.checkPartitionCounts(sys), c.finishSections(), c.streams.Finish(sys), c.scripts.Finish(), c.leases.Finish(sys))
}

// count returns the counts of the section whose system keys stand under slot.
func (c *shardCheck) count(slot uint16) *keyspace.Section {
	if c.counted[slot] == nil {
		c.counted[slot] = &keyspace.Section{Slot: slot}
	}
	return c.counted[slot]
}

// finishSections compares the records of the sections with what was counted.
func (c *shardCheck) finishSections() error {
	err := keyspace.Findings{}
	err.Count("sections", uint64(len(c.sections)), uint64(len(c.counted)))
	for slot, want := range c.counted {
		got := c.sections[slot]
		if got == nil {
			return fmt.Errorf("stream: the section of slot %d has no record", slot)
		}
		err.Count(fmt.Sprintf("names of the section of slot %d", slot), got.Keys, want.Keys)
		err.Count(fmt.Sprintf("partitions of the section of slot %d", slot), got.Partitions, want.Partitions)
		err.That(got.Database.Keys <= want.Database.Keys, // names from below level 3 are not counted
			"the section of slot %d counts %d names of a numbered database, and has %d", slot, got.Database.Keys, want.Database.Keys)
		err.Count(fmt.Sprintf("deadlines of the section of slot %d", slot), got.Deadlines.Count, want.Deadlines.Count)
		err.Count(fmt.Sprintf("streams on the agenda of the section of slot %d", slot), got.Agenda.Count, want.Agenda.Count)
		err.Count(fmt.Sprintf("cleanups of the section of slot %d", slot), got.Cleanups, want.Cleanups)
		err.Leases(fmt.Sprintf("the section of slot %d", slot), &got.Leases, &want.Leases)
		err.That((got.Deadlines.FirstMS == 0) == (got.Deadlines.Count == 0), "the section of slot %d has %d deadlines, the first at %d", slot, got.Deadlines.Count, got.Deadlines.FirstMS)
		err.That((got.Agenda.FirstMS == 0) == (got.Agenda.Count == 0), "the section of slot %d has %d streams on the agenda, the first at %d", slot, got.Agenda.Count, got.Agenda.FirstMS)
	}
	return err.First
}

// indexCheck holds the names of one slot that have not been found in the slot's index.
// All names of a slot come before its index.
type indexCheck struct {
	slot  uint16
	names map[string]bool
}

// enter tells the slot of the next key. At a new slot it verifies the slot before.
func (c *indexCheck) enter(slot uint16) error {
	if c.names != nil && slot == c.slot {
		return nil
	}
	err := c.finish()
	c.slot, c.names = slot, make(map[string]bool)
	return err
}

func (c *indexCheck) add(key, value []byte) error {
	_, name, ok := keyspace.ParseIndexKey(key)
	switch {
	case !ok || string(key) != string(keyspace.IndexKey(name)) || len(value) != 0:
		return fmt.Errorf("%s: not an index key", PrintKey(key))
	case !c.names[string(name)]:
		return fmt.Errorf("stream: the index of slot %d has %q, which does not exist", c.slot, name)
	}
	delete(c.names, string(name))
	return nil
}

func (c *indexCheck) finish() error {
	for name := range c.names {
		return fmt.Errorf("stream: %q is not in the index of slot %d", name, c.slot)
	}
	return nil
}

// timesCheck collects the times of names in a time index, from its keys and from the metadata.
type timesCheck struct {
	what        string // a time of a name
	keys, heads map[string]int64
	first       int64 // the earliest of keys
	shard       uint16
}

func newTimesCheck(what string, shard uint16) timesCheck {
	return timesCheck{what: what, keys: make(map[string]int64), heads: make(map[string]int64), first: math.MaxInt64, shard: shard}
}

func (d *timesCheck) add(key []byte) error {
	if len(key) < keyspace.TimePrefixLen {
		return fmt.Errorf("stream: the key %x is too short for a %s", key, d.what)
	}
	atMS, name := keyspace.TimeOfKey(key)
	if slot := kv.SectionSlot(d.shard, kv.Slot(name)); slot != binary.BigEndian.Uint16(key) {
		return fmt.Errorf("%s: the name belongs to the section of slot %d", PrintKey(key), slot)
	}
	if _, twice := d.keys[string(name)]; twice {
		return fmt.Errorf("stream: %q has two keys with a %s", name, d.what)
	}
	d.keys[string(name)] = atMS
	d.first = min(d.first, atMS)
	return nil
}

// finish compares the keys with the metadata and with the record of the shard.
func (d *timesCheck) finish(t *keyspace.TimeIndex) error {
	err := keyspace.Findings{}
	for name, atMS := range d.heads {
		err.That(d.keys[name] == atMS, "%q has the %s %d, but its key says %d", name, d.what, atMS, d.keys[name])
	}
	err.That(len(d.keys) == len(d.heads), "%d keys with a %s have no name", len(d.keys)-len(d.heads), d.what)
	err.Count("names with a "+d.what, t.Count, uint64(len(d.keys)))
	err.That((t.FirstMS == 0) == (len(d.keys) == 0) && t.FirstMS <= d.first, "the first %s is %d, but the shard says %d", d.what, d.first, t.FirstMS)
	return err.First
}

// checkPartitionCounts compares the counts of partitions in the record of the shard with the metadata.
func (c *shardCheck) checkPartitionCounts(sys *keyspace.System) error {
	err, all := keyspace.Findings{}, uint64(0)
	for _, s := range c.counted {
		all += s.Partitions
	}
	err.Count("partitions of the shard", sys.Partitions, all)
	err.That(sys.Partitioned || !c.partitioned, "the record of the shard does not say that it has partitioned streams")
	return err.First
}

// _MARK token rate: changes nothing. Every replica that applies it digests its state as it is after this
// record, and reads rate bytes a second. Replicas that are asked directly are never at the same record. The token 0 only
// makes a record, which moves the shard's clock.
var mark = keyspace.Command{
	Name: "_mark", Arity: 3, Flags: command.Write | command.Fast | command.Internal, Group: "server",
	Summary: "Marks the place in the log at which replicas are compared.",
	Work:    keyspace.ValueWork,
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		token, ok := keyspace.ParseUnsigned(argv[1])
		rate, ok2 := keyspace.ParseUnsigned(argv[2])
		if !ok || !ok2 {
			return command.ErrNotInteger, nil
		}
		if token != 0 {
			s := callOf(tx).state
			s.markToken, s.markRate = token, rate
		}
		return resp.OK, nil
	},
}

// Marked returns the arguments of the last _MARK since the last call, or zeros.
func (s *State) Marked() (token, bytesPerSecond uint64) {
	token, s.markToken = s.markToken, 0
	return token, s.markRate
}
