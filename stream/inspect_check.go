package stream

import (
	"encoding/binary"
	"fmt"
	"math"

	"millrace/kv"
)

// Check reads all keys of the slots first to last and returns the first disagreement
// among them, or nil. It verifies that every count is right, that every bound holds, that
// a pending entry has its key in each index and no index has other keys, and that deleted
// names and groups have left no keys.
//
// Check is for tests and for inspecting data directories. It keeps the records of one value
// and the heads of one slot in memory.
func Check(r kv.Reader, first, last uint16) error {
	sys, err := loadSystem(r, first)
	if err != nil {
		return err
	}
	it, err := r.Iter(kv.SlotBounds(first, last))
	if err != nil {
		return err
	}
	c := shardCheck{first: first, sections: make(map[uint16]*section), counted: make(map[uint16]*section), heads: make(map[uint64]*valueCheck), cleanups: make(map[string]bool), deadlines: newTimesCheck("deadline", first), agenda: newTimesCheck("time on the agenda", first)}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		err = c.add(it.Key(), it.Value())
	}
	if err == nil {
		err = c.finish(sys)
	}
	return firstError(err, it.Error(), it.Close())
}

// shardCheck collects the keys of a shard.
type shardCheck struct {
	value     *valueCheck            // the value of the latest record; nil before the first
	heads     map[uint64]*valueCheck // of the slot, by the numbers of their values, until these are verified
	names     uint64                 // names so far
	index     indexCheck
	deadlines timesCheck
	agenda    timesCheck
	highest   uint64          // greatest number of a modification in any head
	first     uint16          // slot of the shard
	cleanups  map[string]bool // the cleanup keys
	// sections are the records of the sections, and counted is what these should say; both by the slot of
	// their system keys.
	sections, counted map[uint16]*section
	unclean           [][]byte // the cleanup keys that there must be
}

// add takes the next key of the shard.
func (c *shardCheck) add(key, value []byte) error {
	if len(key) < 5 {
		return fmt.Errorf("stream: key %x is too short", key)
	}
	n := int(binary.BigEndian.Uint16(key[2:]))
	if n > valueLen { // all records of the values of a slot come before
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
		c.count(slot).deadlines.count++
		return c.deadlines.add(key)
	case n == kv.SystemLen && key[4] == kv.SystemAgenda:
		c.count(slot).agenda.count++
		return c.agenda.add(key)
	case n == kv.SystemLen && key[4] == kv.SystemCleanup:
		c.count(slot).cleanups++
		c.cleanups[string(key)] = true
		return nil
	case n == kv.SystemLen && key[4] == kv.SystemSection:
		s, err := decodeSection(slot, value)
		c.sections[slot] = s
		return err
	case n == kv.SystemLen:
		return nil
	case n == indexLen:
		return c.index.add(key, value)
	case n == valueLen && len(key) > valuePrefixLen:
		return c.addRecord(key, value)
	case len(key) != 4+n || string(key) != string(headKey(key[4:])):
		return fmt.Errorf("stream: key %x is not of a head", key)
	}
	return c.addHead(key[4:], value)
}

// addHead takes the head of a name. Its value has no records so far: those of a slot come after
// all its heads.
func (c *shardCheck) addHead(name, value []byte) error {
	h, err := decodeHead(name, value)
	switch {
	case err != nil:
		return err
	case c.heads[h.Number] != nil:
		return fmt.Errorf("stream: %q and %q have the same value", name, c.heads[h.Number].head.Name)
	case h.ExpireAtMS != 0:
		c.deadlines.heads[string(h.Name)] = h.ExpireAtMS
	}
	if h.dueMS() != 0 {
		c.agenda.heads[string(h.Name)] = h.dueMS()
	}
	c.count(kv.SectionSlot(c.first, kv.Slot(name))).names++
	c.highest = max(c.highest, h.Number, h.Modified)
	c.heads[h.Number] = newValueCheck(h)
	c.index.names[string(name)] = true
	c.names++
	return nil
}

// addRecord takes a record of a value.
func (c *shardCheck) addRecord(key, value []byte) error {
	number := binary.BigEndian.Uint64(key[4:])
	if c.value == nil || c.value.head.Number != number {
		if err := c.finishValue(c.value); err != nil {
			return err
		}
		if c.value = c.heads[number]; c.value == nil {
			return fmt.Errorf("%s: a key without a head", PrintKey(key))
		}
	}
	if err := c.value.add(key[valuePrefixLen], key[valuePrefixLen+1:], value); err != nil {
		return fmt.Errorf("%s: %w", PrintKey(key), err)
	}
	return nil
}

// finishValue verifies a value whose records have all been added.
func (c *shardCheck) finishValue(v *valueCheck) error {
	if v == nil {
		return nil
	}
	delete(c.heads, v.head.Number)
	for _, g := range v.groups {
		if g.group != nil && len(g.group.leftovers) > 0 {
			c.unclean = append(c.unclean, cleanupKey(kv.SectionSlot(c.first, kv.Slot(v.head.Name)), v.head.Name, g.group.name))
		}
	}
	return v.finish()
}

// finishValues verifies the last values of a slot: that of the latest record, and those without
// records.
func (c *shardCheck) finishValues() error {
	err := c.finishValue(c.value)
	c.value = nil
	for _, v := range c.heads {
		err = firstError(err, c.finishValue(v))
	}
	return err
}

// finish verifies the last slot and the counts of the shard.
func (c *shardCheck) finish(sys *system) error {
	if err := c.finishValues(); err != nil {
		return err
	}
	if c.highest > sys.modified {
		return fmt.Errorf("stream: the shard counts %d modifications, but a head has number %d", sys.modified, c.highest)
	}
	if err := firstError(c.deadlines.finish(&sys.deadlines), c.agenda.finish(&sys.agenda)); err != nil {
		return err
	}
	if err := c.index.finish(); err != nil {
		return err
	}
	if uint64(len(c.cleanups)) != sys.cleanups {
		return fmt.Errorf("stream: the shard counts %d cleanups and has %d", sys.cleanups, len(c.cleanups))
	}
	for _, key := range c.unclean {
		if !c.cleanups[string(key)] {
			return fmt.Errorf("stream: %s is missing", PrintKey(key))
		}
	}
	if c.names != sys.keys {
		return fmt.Errorf("stream: the shard counts %d names and has %d", sys.keys, c.names)
	}
	return c.finishSections()
}

// count returns the counts of the section whose system keys stand under slot.
func (c *shardCheck) count(slot uint16) *section {
	if c.counted[slot] == nil {
		c.counted[slot] = &section{slot: slot}
	}
	return c.counted[slot]
}

// finishSections compares the records of the sections with what was counted.
func (c *shardCheck) finishSections() error {
	err := disagreement{}
	err.count("sections", uint64(len(c.sections)), uint64(len(c.counted)))
	for slot, want := range c.counted {
		got := c.sections[slot]
		if got == nil {
			return fmt.Errorf("stream: the section of slot %d has no record", slot)
		}
		err.count(fmt.Sprintf("names of the section of slot %d", slot), got.names, want.names)
		err.count(fmt.Sprintf("deadlines of the section of slot %d", slot), got.deadlines.count, want.deadlines.count)
		err.count(fmt.Sprintf("streams on the agenda of the section of slot %d", slot), got.agenda.count, want.agenda.count)
		err.count(fmt.Sprintf("cleanups of the section of slot %d", slot), got.cleanups, want.cleanups)
		err.that((got.deadlines.firstMS == 0) == (got.deadlines.count == 0), "the section of slot %d has %d deadlines, the first at %d", slot, got.deadlines.count, got.deadlines.firstMS)
		err.that((got.agenda.firstMS == 0) == (got.agenda.count == 0), "the section of slot %d has %d streams on the agenda, the first at %d", slot, got.agenda.count, got.agenda.firstMS)
	}
	return err.first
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
	_, name, ok := parseIndexKey(key)
	switch {
	case !ok || string(key) != string(indexKey(name)) || len(value) != 0:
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

// timesCheck collects the times of names in a timetable, from its keys and from the heads.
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
	if len(key) < timeHead {
		return fmt.Errorf("stream: the key %x is too short for a %s", key, d.what)
	}
	atMS, name := timeOfKey(key)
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

// finish compares the keys with the heads and with the record of the shard.
func (d *timesCheck) finish(t *timetable) error {
	err := disagreement{}
	for name, atMS := range d.heads {
		err.that(d.keys[name] == atMS, "%q has the %s %d, but its key says %d", name, d.what, atMS, d.keys[name])
	}
	err.that(len(d.keys) == len(d.heads), "%d keys with a %s have no name", len(d.keys)-len(d.heads), d.what)
	err.count("names with a "+d.what, t.count, uint64(len(d.keys)))
	err.that((t.firstMS == 0) == (len(d.keys) == 0) && t.firstMS <= d.first, "the first %s is %d, but the shard says %d", d.what, d.first, t.firstMS)
	return err.first
}
