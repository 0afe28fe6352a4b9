package protocol

import (
	"encoding/binary"
	"math"

	"millrace/internal/keyspace"
	"millrace/resp"
)

// RuleSet holds the rules of a policy.
//
//	+--------+----------------+------------------+------------------+-------------------+---------+
//	| u8 = 1 | MaxLen uvarint | MaxBytes uvarint | MaxAgeMS uvarint | FullBytes uvarint | Refs u8 |
//	| u8 = 2 | the same, and then: LocalBytes uvarint, LocalAgeMS uvarint                         |
//	| u8 = 3 | the same as 2, and then: EmptyMS uvarint                                           |
//	+--------+------------------------------------------------------------------------------------+
//
// Version 2 is written only if a local limit is set, which needs level 3. Version 3 is written only if DELETE-EMPTY is set, which needs
// level.EmptyStreamsGo.
type RuleSet struct {
	MaxLen    limit // entries
	MaxBytes  limit // of the entries; see store.Chunk.Size
	MaxAgeMS  limit
	FullBytes limit     // bytes at which XADD is refused
	Refs      refChoice // how trims treat the groups

	LocalBytes, LocalAgeMS limit // beyond which entries become cold; see retention/local.go

	EmptyMS limit // for which a stream may be empty; see retention/empty.go
}

// The versions of a RuleSet.
const (
	rulesVersion      = 1
	rulesVersionLocal = 2
	rulesVersionEmpty = 3
)

// Append appends the encoding of s.
func (s *RuleSet) Append(b []byte) []byte {
	version := byte(rulesVersion)
	if s.EmptyMS != 0 {
		version = rulesVersionEmpty
	} else if s.HasLocal() {
		version = rulesVersionLocal
	}
	b = append(b, version)
	for _, l := range [...]limit{s.MaxLen, s.MaxBytes, s.MaxAgeMS, s.FullBytes} {
		b = binary.AppendUvarint(b, uint64(l))
	}
	if b = append(b, byte(s.Refs)); version >= rulesVersionLocal {
		b = keyspace.AppendUvarints(b, uint64(s.LocalBytes), uint64(s.LocalAgeMS))
	}
	if version == rulesVersionEmpty {
		b = binary.AppendUvarint(b, uint64(s.EmptyMS))
	}
	return b
}

// Encoded returns s for an rdb.Stream, or nil if s is empty.
func (s *RuleSet) Encoded() []byte {
	if *s == (RuleSet{}) {
		return nil
	}
	return s.Append(nil)
}

// ParseRules reads rules from a payload, and reports whether XCFGSET could have set them.
func ParseRules(b []byte) (s RuleSet, ok bool) {
	if b == nil {
		return s, true
	}
	r := keyspace.NewReader(b)
	s = ReadRules(&r, r.U8())
	for _, o := range LimitOptions {
		if n, set := o.Field(&s).Get(); set && (n > math.MaxInt64 || int64(n) < o.min || int64(n) > o.max) {
			return s, false
		}
	}
	return s, r.Done()
}

// ReadRules reads a RuleSet after its version.
func ReadRules(r *keyspace.Reader, version byte) (s RuleSet) {
	for _, l := range [...]*limit{&s.MaxLen, &s.MaxBytes, &s.MaxAgeMS, &s.FullBytes} {
		*l = limit(r.Uvarint())
	}
	if s.Refs = refChoice(r.U8()); s.Refs > 1+refChoice(AckedRef) {
		r.Bad = true
	}
	if version == rulesVersion {
		return s
	}
	s.LocalBytes, s.LocalAgeMS = limit(r.Uvarint()), limit(r.Uvarint())
	if version == rulesVersionEmpty {
		s.EmptyMS = limit(r.Uvarint())
		r.Require(s.EmptyMS != 0)
	} else {
		r.Require(version == rulesVersionLocal && s.HasLocal())
	}
	return s
}

// HasLocal reports whether a local limit is set, if only to OFF.
func (s RuleSet) HasLocal() bool { return s.LocalBytes != 0 || s.LocalAgeMS != 0 }

// Tiers reports whether a local limit is a number.
func (s RuleSet) Tiers() bool { return max(s.LocalBytes, s.LocalAgeMS) > LimitOff }

// WithoutLocal returns s without its local limits.
func (s RuleSet) WithoutLocal() RuleSet {
	s.LocalBytes, s.LocalAgeMS = 0, 0
	return s
}

// refChoice is a RefPolicy plus 1, or 0 if none was set. Then it is DelRef.
type refChoice byte

func (c refChoice) Policy() RefPolicy {
	if c == 0 {
		return DelRef
	}
	return RefPolicy(c - 1)
}

// limit is a number that XCFGSET sets: 0 if it was not set, 1 for OFF, and otherwise the number plus 2.
type limit uint64

// LimitOff is a limit that was set to OFF. Unlike one that was not set, it overrides stream-policies.
const LimitOff limit = 1

// Get returns the number, and whether there is one.
func (l limit) Get() (n uint64, ok bool) {
	if l <= LimitOff {
		return 0, false
	}
	return uint64(l) - 2, true
}

// Value returns the number as a reply, or null if there is none.
func (l limit) Value() resp.Value {
	if n, ok := l.Get(); ok {
		return resp.Int(int64(n))
	}
	return resp.Null()
}
