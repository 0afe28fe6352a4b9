package keyspace

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/kv"
)

// RecordPrinter describes the key of a record of a value, for example as `element slot=15891 #17 0`. at is the part
// `slot=15891 #17`, and rest is the key after the kind. ok is false if rest has the wrong form.
type RecordPrinter func(kind byte, at string, rest []byte) (text string, ok bool)

// SystemRecords describes the system keys that one package keeps; package kv lists their tags.
type SystemRecords struct {
	Tags []byte
	// PrintKey describes a key with one of the tags.
	PrintKey func(key []byte) string
	// PrintValue describes its value, or returns an error if the key or the value is damaged.
	PrintValue func(key, value []byte) (string, error)
}

// SystemTag returns the tag of a system key. ok is false for other keys.
func SystemTag(key []byte) (tag byte, ok bool) {
	if len(key) < SystemPrefixLen || binary.BigEndian.Uint16(key[2:]) != kv.SystemLen {
		return 0, false
	}
	return key[SystemPrefixLen-1], true
}

// PrintKey describes the key of a record in words, for the dump tool and for errors. ofValue describes the records of values, and may be nil.
// A key that cannot be read is shown in hex after "?".
func PrintKey(key []byte, ofValue RecordPrinter) string {
	if len(key) < 4 {
		return fmt.Sprintf("?%x", key)
	}
	slot, n := binary.BigEndian.Uint16(key), int(binary.BigEndian.Uint16(key[2:]))
	tag, _ := SystemTag(key)
	p, name, indexed := ParseIndexKey(key)
	switch {
	case tag == kv.SystemExpiry && len(key) >= TimePrefixLen:
		atMS, name := TimeOfKey(key)
		return fmt.Sprintf("deadline slot=%d %d %q", slot, atMS, name)
	case tag == kv.SystemAgenda && len(key) >= TimePrefixLen:
		atMS, name := TimeOfKey(key)
		return fmt.Sprintf("agenda slot=%d %d %q", slot, atMS, name)
	case n == kv.SystemLen:
		return fmt.Sprintf("system slot=%d tag=%q", slot, key[4:])
	case indexed:
		return fmt.Sprintf("index slot=%d hash=%010x %q", slot, p.Hash(), name)
	case n < ValueLen && len(key) == 4+n:
		return fmt.Sprintf("head slot=%d %q", slot, key[4:])
	case n != ValueLen || len(key) <= ValuePrefixLen:
		return fmt.Sprintf("?%x", key)
	}
	at, kind, rest := fmt.Sprintf("slot=%d #%d", slot, binary.BigEndian.Uint64(key[4:])), key[ValuePrefixLen], key[ValuePrefixLen+1:]
	if ofValue != nil {
		if text, ok := ofValue(kind, at, rest); ok {
			return text
		}
	}
	return fmt.Sprintf("? %s kind=%q %x", at, kind, rest)
}

// PrintValue describes the value of a record, or returns an error if the key or the value is damaged. It shows the system keys of
// other packages in hex.
func (ts Types) PrintValue(key, value []byte) (string, error) {
	if TooShort(key) {
		return "", fmt.Errorf("stream: key of %d bytes", len(key))
	}
	switch n := int(binary.BigEndian.Uint16(key[2:])); {
	case n == kv.SystemLen:
		return printSystem(key[4], value)
	case n == IndexLen:
		if _, _, ok := ParseIndexKey(key); !ok || len(value) != 0 {
			return "", fmt.Errorf("stream: index key of %d bytes with a value of %d", len(key), len(value))
		}
		return "-", nil
	case n != ValueLen && len(key) != 4+n:
		return "", fmt.Errorf("stream: key of %d bytes with a name of %d", len(key), n)
	case n != ValueLen:
		return ts.printMeta(key[4:], value)
	case len(key) <= ValuePrefixLen:
		return "", fmt.Errorf("stream: key of %d bytes for a record of a value", len(key))
	}
	kind := key[ValuePrefixLen]
	t := ts.OfKind(kind)
	if t == nil {
		return "", fmt.Errorf("stream: unknown kind %q", kind)
	}
	return t.PrintRecord(kind, key[ValuePrefixLen+1:], value)
}

// CheckValue returns the error of PrintValue. It makes no text for the records of which a state has many.
func (ts Types) CheckValue(key, value []byte) (err error) {
	if !TooShort(key) {
		n := int(binary.BigEndian.Uint16(key[2:]))
		if n <= MaxKeyLen && len(key) == metaPrefixLen+n {
			_, err = ts.DecodeKey(key[metaPrefixLen:], value)
			return err
		}
		if n == ValueLen && len(key) > ValuePrefixLen {
			if t := ts.OfKind(key[ValuePrefixLen]); t != nil {
				return t.CheckRecord(key[ValuePrefixLen], key[ValuePrefixLen+1:], value)
			}
		}
	}
	_, err = ts.PrintValue(key, value)
	return err
}

func (ts Types) printMeta(name, value []byte) (string, error) {
	k, err := ts.DecodeKey(name, value)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%s expireAtMS=%d modified=%d number=%d length=%d%s",
		ts.Of(k.Type).Name, k.ExpireAtMS, k.Modified, k.Number, k.Length, k.Value.PrintMeta()), nil
}

func printSystem(tag byte, value []byte) (string, error) {
	switch {
	case (tag == kv.SystemExpiry || tag == kv.SystemAgenda) && len(value) == 0:
		return "-", nil
	case tag == kv.SystemExpiry || tag == kv.SystemAgenda:
		return "", fmt.Errorf("stream: a key of a timetable has a value")
	case tag == kv.SystemSection:
		s, err := DecodeSection(0, value)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("names=%d expires=%d dueMS=%d cleanups=%d", s.Keys, s.Deadlines.Count, s.Deadlines.FirstMS, s.Cleanups) + s.Agenda.print() + printPartitions(s.Partitions) + s.Database.print() + printLeases(&s.Leases), nil
	case tag == kv.SystemPolicies, tag == kv.SystemMirrors, tag == kv.SystemFloors:
		return fmt.Sprintf("%q", value), nil
	case tag != kv.SystemState:
		return fmt.Sprintf("%x", value), nil // package shard knows its format
	}
	s, err := decodeSystem(value)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("keys=%d modified=%d expires=%d dueMS=%d cleanups=%d nodeMaxEntries=%d nodeMaxBytes=%d idmpSeconds=%d idmpMaxSize=%d",
		s.Keys, s.Modified, s.Deadlines.Count, s.Deadlines.FirstMS, s.Cleanups,
		s.Settings.ChunkMaxEntries, s.Settings.ChunkMaxBytes, s.Settings.IdmpSeconds, s.Settings.IdmpMaxSize) + s.Agenda.print() + s.printWalk() +
		printLeases(&s.Leases) + printPartitions(s.Partitions) + s.printJumps() + s.Steps.print() + s.Reset.print(), nil
}

// Findings keeps the error of the first failed check.
type Findings struct{ First error }

// That notes an error unless ok is true.
func (d *Findings) That(ok bool, format string, args ...any) {
	if !ok && d.First == nil {
		d.First = fmt.Errorf(format, args...)
	}
}

// Count notes an error if a stored count differs from the number that was found.
func (d *Findings) Count(what string, counted, found uint64) {
	d.That(counted == found, "the count of %[2]s is %[1]d, but there are %[3]d", counted, what, found)
}

// Leases compares a stored time index of leases with the exact one.
func (d *Findings) Leases(of string, got, want *TimeIndex) {
	d.Count("leases of "+of, got.Count, want.Count)
	d.That((got.FirstMS == 0) == (want.Count == 0) && got.FirstMS <= want.FirstMS, "the first lease of %s ends at %d, but its record says %d", of, want.FirstMS, got.FirstMS)
}
