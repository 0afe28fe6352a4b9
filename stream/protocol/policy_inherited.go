package protocol

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"millrace/stream/rdb"
)

// The stream-policies of a cluster are no part of a copy, which follows the rules of its own cluster. This file says which options
// must become the copy's own, because it would otherwise delete entries that its source keeps.

// TrimOptions are the options of XCFGSET by which a stream deletes entries, as XINFO names them.
var TrimOptions = []string{"trim-maxlen", "trim-maxbytes", "trim-maxage"}

// DeleteEmpty is the name of EmptyOption in XINFO.
const DeleteEmpty = "delete-empty"

// NeedsAcked reports whether an inherited TRIM-REFS ACKED must become the own option of a stream that gets the options of rule.
// Otherwise a limit would delete the entries that its groups still need.
func NeedsAcked(own, rule Options) bool {
	return rule["trim-refs"] != "ACKED" && slices.ContainsFunc(TrimOptions, func(option string) bool {
		return cmp.Or(own[option], rule[option], "OFF") != "OFF"
	})
}

// MirroredOptions returns the own options of a mirror's copy. own and sourceRule are those of the source, and rule is what
// stream-policies give to the copy. With a rule of TRIM-MAXLEN 10 and no limit at the source, the copy gets TRIM-MAXLEN OFF.
func MirroredOptions(own, sourceRule, rule Options) Options {
	kept := Options{}
	maps.Copy(kept, own)
	for _, option := range append(slices.Clip(TrimOptions), DeleteEmpty) {
		if own[option] == "" && isLowerLimit(rule[option], sourceRule[option]) {
			kept[option] = cmp.Or(sourceRule[option], "OFF")
		}
	}
	inheritsAcked := own["trim-refs"] == "" && sourceRule["trim-refs"] == "ACKED"
	wouldCompact := own["compact"] != "" && rule["trim-refs"] != "ACKED"
	if inheritsAcked && (NeedsAcked(kept, rule) || wouldCompact) {
		kept["trim-refs"] = "ACKED"
		delete(kept, "compact") // it is suspended at the source, and XCFGSET refuses to set both
	}
	return kept
}

// isLowerLimit reports whether the value a of an option deletes more than b. A value that is no number deletes nothing.
func isLowerLimit(a, b string) bool {
	x, errA := strconv.ParseUint(a, 10, 64)
	y, errB := strconv.ParseUint(b, 10, 64)
	return errA == nil && (errB != nil || x < y)
}

// Under returns the stream of b with the own options of a copy that gets the options of rule; see MirroredOptions.
func (b *StateBase) Under(rule Options) (rdb.Stream, error) {
	s := *b.Stream
	own := RetentionOf(&s)
	kept := MirroredOptions(own, b.Rule, rule)
	if maps.Equal(own, kept) {
		return s, nil
	}
	s.Policy, s.Compact = nil, nil
	err := SetRetention(&s, kept)
	return s, err
}

// InheritedBy returns the options that the exported stream s has from stream-policies.
func InheritedBy(s *rdb.Stream) Options { return RetentionOf(&rdb.Stream{Policy: s.Inherited}) }

// SetInherited is the reverse of InheritedBy. It refuses the values that XCFGSET refuses.
func SetInherited(s *rdb.Stream, o Options) error {
	var rules rdb.Stream
	err := SetRetention(&rules, o)
	s.Inherited = rules.Policy
	return err
}

// RuleFor returns the options that a value of stream-policies gives to the stream name, without the local limits.
func RuleFor(policies string, name []byte) Options {
	rules, _ := ParsePolicies([]byte(policies)) // a server has accepted them
	return RetentionOf(&rdb.Stream{Policy: new(FirstRuleFor(rules, name)).Encoded()})
}
