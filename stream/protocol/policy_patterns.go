package protocol

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/lang/glob"
	"millrace/resp"
)

// The parameter stream-policies gives a policy to all streams whose names fit a pattern:
//
//	CONFIG SET stream-policies "log:* TRIM-MAXAGE 30d; job:* TRIM-MAXLEN 0 TRIM-REFS ACKED"
//
// The first rule that fits a name counts. An option that XCFGSET has set for the stream itself comes before it.
// A partition has the rule that fits the name of its root.
//
// Each shard keeps the text in a system key. The head of a stream has a copy of its rule, so that no command has to look
// at patterns. The copy is made when the name is created. After a change of the parameter, _DUE looks at all names, some at a time.
// Until it has finished, each write looks at the patterns for its own stream.

// PoliciesSetting is the name of the parameter.
const PoliciesSetting = "stream-policies"

// PolicyRule is a rule of stream-policies.
type PolicyRule struct {
	pattern []byte
	rules   RuleSet
	// NamesLocal says that the text has a local limit, if only with DEFAULT. Release 0.1 refuses such a rule.
	NamesLocal bool
	// NamesEmpty says the same of DELETE-EMPTY, which release 1.2 refuses.
	NamesEmpty bool
}

// The bounds of stream-policies. A pattern that takes more work than maxRuleWork on a name does not fit it.
const (
	maxPoliciesText = 8192
	maxPolicyRules  = 64
	maxRuleWork     = 1 << 11
)

// Faults of a rule.
var (
	errRuleForm   = errors.New("it must be a pattern, and then options with a value each")
	errRuleOption = errors.New("syntax error")
)

// ParsePolicies reads the text of stream-policies as a record has it; see PlainPolicies. fault says which rule is wrong, and why.
func ParsePolicies(text []byte) (rules []PolicyRule, fault string) {
	return ParsePoliciesAt(level.WrongWordsAreNamed, text)
}

// ParsePoliciesAt is ParsePolicies with the fault in the words of a feature level.
func ParsePoliciesAt(featureLevel uint8, text []byte) (rules []PolicyRule, fault string) {
	if len(text) > maxPoliciesText {
		return nil, fmt.Sprintf("argument must have at most %d bytes", maxPoliciesText)
	}
	for part := range bytes.SplitSeq(text, []byte(";")) {
		words := bytes.Fields(part)
		if len(words) == 0 {
			continue
		}
		wrong := func(why string) (_ []PolicyRule, fault string) {
			return nil, fmt.Sprintf("rule %d: %s", len(rules)+1, why)
		}
		if len(rules) == maxPolicyRules {
			return wrong(fmt.Sprintf("there may be at most %d rules", maxPolicyRules))
		}
		if len(words) == 1 || len(words)%2 == 0 {
			return wrong(errRuleForm.Error())
		}
		var change PolicyChange
		for i := 1; i < len(words); i += 2 {
			if !isPolicyOption(words[i]) {
				return wrong(unknownOptionError(words[i]).textAt(featureLevel))
			}
			if refusal := change.set(words[i], words[i+1]); refusal != nil {
				return wrong(string(bytes.TrimPrefix(detail.ShownAt(featureLevel, refusal).Str, []byte("ERR "))))
			}
		}
		rule := PolicyRule{pattern: words[0], NamesLocal: change.HasLocal(), NamesEmpty: change.HasEmpty()}
		change.Apply(&rule.rules)
		rules = append(rules, rule)
	}
	return rules, ""
}

// unknownOptionError is a word that stands in the place of an option. Its text is the reply of CONFIG SET.
type unknownOptionError string

func (e unknownOptionError) Error() string { return e.textAt(level.WrongWordsAreNamed) }

func (e unknownOptionError) textAt(featureLevel uint8) string {
	refusal := detail.Unexpected(resp.Err(errRuleOption.Error()), string(e))
	return string(detail.ShownAt(featureLevel, refusal).Str)
}

// CheckPolicies refuses a wrong text for CONFIG SET.
func CheckPolicies(text []byte) *resp.Value {
	if _, fault := ParsePolicies(text); fault != "" {
		return keyspace.SettingRefusal(PoliciesSetting, fault)
	}
	return nil
}

// FirstRuleFor returns the first of rules that fits a name, or an empty one.
func FirstRuleFor(rules []PolicyRule, name []byte) RuleSet {
	for i := range rules {
		if ok, work := glob.MatchWithin(rules[i].pattern, name, maxRuleWork); ok && work <= maxRuleWork {
			return rules[i].rules
		}
	}
	return RuleSet{}
}

// AnyRule reports whether f holds for a rule in the plain text of stream-policies.
func AnyRule(text []byte, f func(PolicyRule) bool) bool {
	rules, _ := ParsePolicies(text)
	return slices.ContainsFunc(rules, f)
}

// PoliciesNeedTier reports whether text is a valid value of stream-policies in which a rule has a local limit.
func PoliciesNeedTier(text string) bool {
	plain, err := PlainPolicies(text)
	return err == nil && AnyRule([]byte(plain), func(r PolicyRule) bool { return r.rules.Tiers() })
}
