package protocol

import (
	"math"
	"slices"
	"strings"

	"millrace/internal/format/detail"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// Refusals of XCFGSET.
var (
	errCfgNone          = resp.Err("ERR At least one parameter must be specified")
	errCfgDuration      = resp.Err("ERR IDMP-DURATION must be between 1 and 86400 seconds")
	errCfgDurationTwice = resp.Err("ERR IDMP-DURATION specified multiple times")
	errCfgSize          = resp.Err("ERR IDMP-MAXSIZE must be between 1 and 10000 entries")
	errCfgSizeTwice     = resp.Err("ERR IDMP-MAXSIZE specified multiple times")
)

// ParseCfgSet reads the options of XCFGSET. seconds and size are IDMP-DURATION and IDMP-MAXSIZE, or zero if these are not given.
// Command.Check does not call it, because Redis looks at the key before the options.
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

// PolicyOptions are the limits by which a stream deletes or refuses entries.
var PolicyOptions = []policyOption{
	{"TRIM-MAXLEN", command.ParseInt, 0, math.MaxInt64 - 2, "an integer >= 0", func(s *RuleSet) *limit { return &s.MaxLen }},
	{"TRIM-MAXBYTES", command.ParseMemory, 1024, math.MaxInt64 - 2, "at least 1024 bytes", func(s *RuleSet) *limit { return &s.MaxBytes }},
	{"TRIM-MAXAGE", ParseDuration, minAgeMS, maxAgeMS, "between 1 second and 10 years", func(s *RuleSet) *limit { return &s.MaxAgeMS }},
	{"FULL-BYTES", command.ParseMemory, 1024, math.MaxInt64 - 2, "at least 1024 bytes", func(s *RuleSet) *limit { return &s.FullBytes }},
}

// MinLocalBytes is the least LOCAL-MAXBYTES. Half of it makes an upload, which should fill some blocks.
const MinLocalBytes = 1 << 20

// LocalOptions are the limits beyond which entries move to the bucket.
var LocalOptions = []policyOption{
	{"LOCAL-MAXBYTES", command.ParseMemory, MinLocalBytes, math.MaxInt64 - 2, "at least 1048576 bytes", func(s *RuleSet) *limit { return &s.LocalBytes }},
	{"LOCAL-MAXAGE", ParseDuration, minAgeMS, maxAgeMS, "between 1 second and 10 years", func(s *RuleSet) *limit { return &s.LocalAgeMS }},
}

// EmptyOption is the time after which a stream without entries is deleted.
var EmptyOption = policyOption{"DELETE-EMPTY", ParseDuration, minAgeMS, maxAgeMS, "between 1 second and 10 years", func(s *RuleSet) *limit { return &s.EmptyMS }}

// copiedOptions are the options with a number that the copy of a stream has too.
var copiedOptions = append(slices.Clip(PolicyOptions), EmptyOption)

// LimitOptions are all options with a number.
var LimitOptions = slices.Concat(copiedOptions, LocalOptions)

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

// IsLocalOption reports whether word names one of LocalOptions.
func IsLocalOption(word []byte) bool {
	return slices.ContainsFunc(LocalOptions, func(o policyOption) bool { return command.IsWord(word, o.Name) })
}

// OptionsNeedTier reports whether options of XCFGSET, with their values, set a local limit to anything but OFF or DEFAULT.
func OptionsNeedTier(options [][]byte) bool {
	for pair := range slices.Chunk(options, 2) {
		if IsLocalOption(pair[0]) && len(pair) == 2 && !command.IsWord(pair[1], "OFF") && !command.IsWord(pair[1], "DEFAULT") {
			return true
		}
	}
	return false
}

// PolicyChange is what one XCFGSET changes.
type PolicyChange struct {
	limits  map[string]limit // by the name of the option
	refs    refChoice
	HasRefs bool    // whether TRIM-REFS was given
	Compact *string // the field of COMPACT, empty for OFF; nil: it was not given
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

// Apply sets the options in s that the change names.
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

// HasLocal reports whether the change names a local limit.
func (c *PolicyChange) HasLocal() bool {
	return slices.ContainsFunc(LocalOptions, func(o policyOption) bool { _, ok := c.limits[o.Name]; return ok })
}

// HasEmpty reports whether the change names DELETE-EMPTY.
func (c *PolicyChange) HasEmpty() bool {
	_, named := c.limits[EmptyOption.Name]
	return named
}

// MaxCompactField bounds the bytes of the field that COMPACT names.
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

// Compacts reports whether the change names a field for COMPACT.
func (c *PolicyChange) Compacts() bool { return c.Compact != nil && *c.Compact != "" }
