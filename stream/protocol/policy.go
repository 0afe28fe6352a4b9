package protocol

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// RuleSet holds the rules of a policy.
//
//	+--------+----------------+------------------+------------------+-------------------+---------+
//	| u8 = 1 | MaxLen uvarint | MaxBytes uvarint | maxAgeMS uvarint | FullBytes uvarint | refs u8 |
//	| u8 = 2 | the same, and then: LocalBytes uvarint, LocalAgeMS uvarint                         |
//	+--------+------------------------------------------------------------------------------------+
//
// Version 2 is written only if a local limit is set, which needs level 3.
type RuleSet struct {
	MaxLen    limit // entries
	MaxBytes  limit // of the entries; see Chunk.Size
	MaxAgeMS  limit
	FullBytes limit     // bytes at which XADD is refused
	Refs      refChoice // how trims treat the groups

	LocalBytes, LocalAgeMS limit // beyond which entries become cold; see retention/local.go
}

// The versions of a RuleSet.
const (
	rulesVersion      = 1
	rulesVersionLocal = 2
)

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

func (s *RuleSet) Append(b []byte) []byte {
	version := byte(rulesVersion)
	if s.HasLocal() {
		version = rulesVersionLocal
	}
	b = append(b, version)
	for _, l := range [...]limit{s.MaxLen, s.MaxBytes, s.MaxAgeMS, s.FullBytes} {
		b = binary.AppendUvarint(b, uint64(l))
	}
	if b = append(b, byte(s.Refs)); s.HasLocal() {
		b = keyspace.AppendUvarints(b, uint64(s.LocalBytes), uint64(s.LocalAgeMS))
	}
	return b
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
	if version != rulesVersion {
		s.LocalBytes, s.LocalAgeMS = limit(r.Uvarint()), limit(r.Uvarint())
		r.Require(version == rulesVersionLocal && s.HasLocal())
	}
	return s
}

// policyOption is an option of XCFGSET with a number.
type policyOption struct {
	Name     string // as XCFGSET and XINFO STREAM … POLICY have it, in capitals
	parse    func([]byte) (int64, bool)
	min, max int64
	rule     string // what the number must be, for the error text
	Field    func(*RuleSet) *limit
}

// The bounds of TRIM-MAXAGE.
const (
	minAgeMS = 1000
	maxAgeMS = 3650 * 24 * 3600 * 1000
)

var PolicyOptions = []policyOption{
	{"TRIM-MAXLEN", command.ParseInt, 0, math.MaxInt64 - 2, "an integer >= 0", func(s *RuleSet) *limit { return &s.MaxLen }},
	{"TRIM-MAXBYTES", command.ParseMemory, 1024, math.MaxInt64 - 2, "at least 1024 bytes", func(s *RuleSet) *limit { return &s.MaxBytes }},
	{"TRIM-MAXAGE", ParseDuration, minAgeMS, maxAgeMS, "between 1 second and 10 years", func(s *RuleSet) *limit { return &s.MaxAgeMS }},
	{"FULL-BYTES", command.ParseMemory, 1024, math.MaxInt64 - 2, "at least 1024 bytes", func(s *RuleSet) *limit { return &s.FullBytes }},
}

// LimitOptions are all options with a number.
var LimitOptions = slices.Concat(PolicyOptions, LocalOptions)

// PolicyChange is what one XCFGSET changes.
type PolicyChange struct {
	limits  map[string]limit // by the name of the option
	refs    refChoice
	HasRefs bool    // whether TRIM-REFS was given
	Compact *string // the field of COMPACT, empty for OFF; nil: it was not given
}

// isPolicyOption reports whether word is an option of a policy.
func isPolicyOption(word []byte) bool {
	name := strings.ToUpper(string(word))
	for i := range LimitOptions {
		if LimitOptions[i].Name == name {
			return true
		}
	}
	return name == "TRIM-REFS"
}

// set reads the value of an option.
func (c *PolicyChange) set(option, value []byte) *resp.Value {
	name := strings.ToUpper(string(option))
	if _, twice := c.limits[name]; twice || name == "TRIM-REFS" && c.HasRefs {
		e := resp.Err("ERR " + name + " specified multiple times")
		return &e
	}
	if name == "TRIM-REFS" {
		c.HasRefs = true
		if command.IsWord(value, "DEFAULT") {
			return nil
		}
		refs, ok := ParseRefPolicy(value)
		if !ok {
			return detail.Got(errPolicyRefs, value)
		}
		c.refs = 1 + refChoice(refs)
		return nil
	}
	if c.limits == nil {
		c.limits = make(map[string]limit)
	}
	for _, o := range LimitOptions {
		if o.Name != name {
			continue
		}
		n, ok := o.parse(value)
		switch {
		case command.IsWord(value, "DEFAULT"):
			c.limits[name] = 0
		case command.IsWord(value, "OFF"):
			c.limits[name] = LimitOff
		case !ok || n < o.min || n > o.max:
			return RefuseValue(resp.Err("ERR "+name+" must be OFF, DEFAULT or "+o.rule), name, value)
		default:
			c.limits[name] = limit(n) + 2
		}
	}
	return nil
}

var errPolicyRefs = resp.Err("ERR TRIM-REFS must be KEEPREF, DELREF, ACKED or DEFAULT")

// None reports whether no option of a RuleSet was given.
func (c *PolicyChange) None() bool { return len(c.limits) == 0 && !c.HasRefs }

// Apply changes s.
func (c *PolicyChange) Apply(s *RuleSet) {
	for _, o := range LimitOptions {
		if l, ok := c.limits[o.Name]; ok {
			*o.Field(s) = l
		}
	}
	if c.HasRefs {
		s.Refs = c.refs
	}
}

// MinLocalBytes is the least LOCAL-MAXBYTES. Half of it makes an upload, which should fill some blocks.
const MinLocalBytes = 1 << 20

var LocalOptions = []policyOption{
	{"LOCAL-MAXBYTES", command.ParseMemory, MinLocalBytes, math.MaxInt64 - 2, "at least 1048576 bytes", func(s *RuleSet) *limit { return &s.LocalBytes }},
	{"LOCAL-MAXAGE", ParseDuration, minAgeMS, maxAgeMS, "between 1 second and 10 years", func(s *RuleSet) *limit { return &s.LocalAgeMS }},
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

// HasLocal reports whether the change names a local limit.
func (c *PolicyChange) HasLocal() bool {
	return slices.ContainsFunc(LocalOptions, func(o policyOption) bool { _, ok := c.limits[o.Name]; return ok })
}

func IsLocalOption(word []byte) bool {
	return slices.ContainsFunc(LocalOptions, func(o policyOption) bool { return command.IsWord(word, o.Name) })
}

// Expires reports whether the entry will have a deadline.
func (s *Scheduled) Expires() bool { return s.TTLMS != 0 || s.EndMS != 0 }

// OptionsNeedTier reports whether options of XCFGSET, with their values, set a local limit to anything but OFF or DEFAULT.
func OptionsNeedTier(options [][]byte) bool {
	for pair := range slices.Chunk(options, 2) {
		if IsLocalOption(pair[0]) && len(pair) == 2 && !command.IsWord(pair[1], "OFF") && !command.IsWord(pair[1], "DEFAULT") {
			return true
		}
	}
	return false
}

// PoliciesNeedTier reports whether text is a valid value of stream-policies in which a rule has a local limit.
func PoliciesNeedTier(text string) bool {
	plain, err := PlainPolicies(text)
	return err == nil && AnyRule([]byte(plain), func(r PolicyRule) bool { return r.rules.Tiers() })
}

// AnyRule reports whether f holds for a rule in the plain text of stream-policies.
func AnyRule(text []byte, f func(PolicyRule) bool) bool {
	rules, _ := ParsePolicies(text)
	return slices.ContainsFunc(rules, f)
}

const MaxCompactField = 256

var (
	errCompactField = resp.Err("ERR COMPACT must be OFF or a field name of at most 256 bytes")
	errCompactTwice = resp.Err("ERR COMPACT specified multiple times")
)

// setCompact reads the value of the option COMPACT.
func (c *PolicyChange) setCompact(value []byte) *resp.Value {
	switch {
	case c.Compact != nil:
		return &errCompactTwice
	case len(value) == 0 || len(value) > MaxCompactField:
		return &errCompactField
	case command.IsWord(value, "OFF"):
		value = nil
	}
	c.Compact = new(string(value))
	return nil
}

// Refusals of XCFGSET.
var (
	errCfgNone          = resp.Err("ERR At least one parameter must be specified")
	errCfgDuration      = resp.Err("ERR IDMP-DURATION must be between 1 and 86400 seconds")
	errCfgDurationTwice = resp.Err("ERR IDMP-DURATION specified multiple times")
	errCfgSize          = resp.Err("ERR IDMP-MAXSIZE must be between 1 and 10000 entries")
	errCfgSizeTwice     = resp.Err("ERR IDMP-MAXSIZE specified multiple times")
)

// ParseCfgSet reads the options. A zero result means that the option is not given. Check does not
// call it, because Redis looks at the key before the options.
func ParseCfgSet(opts [][]byte) (seconds, size int64, change PolicyChange, refusal *resp.Value) {
	if len(opts) == 0 {
		return 0, 0, change, &errCfgNone
	}
	for i := 0; i < len(opts); i += 2 {
		field, lo, hi, twice, outside := &seconds, int64(MinIDMPSeconds), int64(MaxIDMPSeconds), &errCfgDurationTwice, &errCfgDuration
		switch {
		case i+1 >= len(opts):
			return 0, 0, change, &command.ErrSyntax
		case command.IsWord(opts[i], "COMPACT"):
			if refusal := change.setCompact(opts[i+1]); refusal != nil {
				return 0, 0, change, refusal
			}
			continue
		case isPolicyOption(opts[i]):
			if refusal := change.set(opts[i], opts[i+1]); refusal != nil {
				return 0, 0, change, refusal
			}
			continue
		case command.IsWord(opts[i], "IDMP-MAXSIZE"):
			field, lo, hi, twice, outside = &size, MinIDMPSize, MaxIDMPSize, &errCfgSizeTwice, &errCfgSize
		case !command.IsWord(opts[i], "IDMP-DURATION"):
			return 0, 0, change, &command.ErrSyntax
		}
		n, ok := command.ParseInt(opts[i+1])
		switch {
		case *field != 0:
			return 0, 0, change, twice
		case !ok:
			return 0, 0, change, &command.ErrNotInteger
		case n < lo || n > hi:
			return 0, 0, change, outside
		}
		*field = n
	}
	return seconds, size, change, nil
}

// Capping is the RefPolicy of the first cap that has removed an entry, plus one. Zero means that none has.
type Capping uint8

// Compacts reports whether the change names a field for COMPACT.
func (c *PolicyChange) Compacts() bool { return c.Compact != nil && *c.Compact != "" }
