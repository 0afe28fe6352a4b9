package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"millrace/internal/lang/glob"
)

// rulesParameter holds all rules as one text: "log:* TRIM-MAXAGE 30d; job:* TRIM-MAXLEN 0 TRIM-REFS ACKED".
const rulesParameter = "stream-policies"

// Rule gives limits to the streams whose names fit a pattern. The first rule that fits counts.
type Rule struct {
	Pattern Text `json:"pattern"`
	Limits
	words []string // the options and their values, as they are stored
}

func newRule(pattern string, words []string) Rule {
	r := Rule{Pattern: Text(pattern), Refs: delRef, words: words}
	for i := 1; i < len(words); i += 2 {
		r.set(words[i-1], words[i])
	}
	return r
}

// Values returns the LimitOptions of the rule. Those that it does not name are empty.
func (r *Rule) Values() Values {
	v := Values{}
	for _, o := range LimitOptions {
		v[o.Name] = textIf(r.word(o.word) != byDefault, cmp.Or(r.text(o.word), "off"))
	}
	return v
}

// word returns the stored value of an option, or DEFAULT. r may be nil.
func (r *Rule) word(option string) string {
	for i := 1; r != nil && i < len(r.words); i += 2 {
		if strings.EqualFold(r.words[i-1], option) {
			return strings.ToUpper(r.words[i])
		}
	}
	return byDefault
}

// Rules returns the rules of stream-policies, in their order.
func (c *Conn) Rules() ([]Rule, error) {
	v, err := c.Do("CONFIG", "GET", rulesParameter)
	return parseRules(Plain(Field(v, rulesParameter))), err
}

// parseRules reads a text that a node has accepted.
func parseRules(text string) []Rule {
	rules := []Rule{}
	for part := range strings.SplitSeq(text, ";") {
		if words := strings.Fields(part); len(words) > 0 {
			rules = append(rules, newRule(words[0], words[1:]))
		}
	}
	return rules
}

// formatRules returns the text for rules. Rules that an older release has stored keep their meaning: an age of 6M becomes 6m, and a
// quote at the start of a pattern gets a backslash. Otherwise a node would drop the quotes, and the rule would fit other streams.
func formatRules(rules []Rule) string {
	parts := make([]string, len(rules))
	for i, r := range rules {
		words := slices.Clone(r.words)
		for j := 1; j < len(words); j += 2 {
			if strings.EqualFold(words[j-1], trimMaxAge) && words[j] != off {
				words[j] = strings.ToLower(words[j])
			}
		}
		quoted := strings.IndexAny(string(r.Pattern), "\"'“‘\ufeff") == 0
		parts[i] = textIf(quoted, `\`) + string(r.Pattern) + " " + strings.Join(words, " ")
	}
	return strings.Join(parts, "; ")
}

// ruleFor returns the first rule that fits a name, or nil.
func ruleFor(rules []Rule, name string) *Rule {
	for i := range rules {
		if glob.Match([]byte(rules[i].Pattern), []byte(name)) {
			return &rules[i]
		}
	}
	return nil
}

// PlanRule plans to change the LimitOptions of the rule for a pattern. A new rule comes last, unless first is set.
// The command has all rules, so it undoes a change that somebody else makes in between, unless the caller adds
// "if-stream-policies" and the text that CONFIG GET had before the plan.
func (c *Conn) PlanRule(pattern string, v Values, first bool, now time.Time) (Plan, error) {
	if words := strings.Fields(pattern); len(words) != 1 || words[0] != pattern || strings.ContainsAny(pattern, `;"'`) {
		return Plan{}, fmt.Errorf("the pattern %.60q is empty, or has a blank, a quote or a semicolon: write ? for such a character", pattern)
	}
	given, err := optionWords(LimitOptions, v)
	if err != nil {
		return Plan{}, err
	}
	rules, err := c.Rules()
	if err != nil {
		return Plan{}, err
	}
	var old *Rule
	place := len(rules)
	if i := slices.IndexFunc(rules, func(r Rule) bool { return r.Pattern == Text(pattern) }); i >= 0 {
		old, place = new(rules[i]), i
		rules = slices.Delete(rules, i, i+1)
	}
	rule := newRule(pattern, mergedWords(old, given))
	if len(rule.words) == 0 {
		return Plan{}, fmt.Errorf("the rule for %v would have no option: delete it instead", rule.Pattern)
	}
	if first {
		place = 0
	}
	effect := fmt.Sprintf("A stream that fits %v %s.", rule.Pattern, rule.predicate())
	if earlier := ruleFor(rules[:place], pattern); earlier != nil {
		effect += fmt.Sprintf(" The rule for %v comes before this one, and counts where both fit.", earlier.Pattern)
	}
	return c.planRules(slices.Insert(rules, place, rule), pattern, effect, now)
}

// mergedWords returns the options of old, which may be nil, after a change.
func mergedWords(old *Rule, change []string) (words []string) {
	for _, o := range LimitOptions {
		word := old.word(o.word)
		if i := slices.Index(change, o.word); i >= 0 {
			word = change[i+1]
		} else if word != byDefault && o.word != trimRefs && word != off {
			word = strings.ToLower(word)
		}
		if word != byDefault {
			words = append(words, o.word, word)
		}
	}
	return words
}

// PlanDeleteRule plans to delete the rule for a pattern. That can delete entries, because a later rule may fit its streams.
func (c *Conn) PlanDeleteRule(pattern string, now time.Time) (Plan, error) {
	rules, err := c.Rules()
	i := slices.IndexFunc(rules, func(r Rule) bool { return r.Pattern == Text(pattern) })
	if i < 0 {
		return Plan{}, cmp.Or(err, fmt.Errorf("there is no rule for %v", Text(pattern)))
	}
	return c.planRules(slices.Delete(rules, i, i+1), pattern, "Deletes the rule. Its streams follow the next rule that fits, if there is one.", now)
}

// ruleCountFor bounds the time for counting in all streams of a rule. The streams that are left count as a range.
const ruleCountFor = 3 * time.Second

// planRules plans to store rules that differ from the present ones only for the streams that fit pattern.
func (c *Conn) planRules(rules []Rule, pattern, effect string, now time.Time) (Plan, error) {
	p := Plan{Words: []string{"CONFIG", "SET", rulesParameter, formatRules(rules)}}
	l, err := c.Streams(Query{Match: pattern, Sort: "entries", Desc: true, Count: MaxCount})
	if Refused(err, "NOPERM") {
		p.Effect = effect + " This user may not list streams, so the number of deleted entries is unknown."
		return p, nil
	}
	if err != nil {
		return p, err
	}
	var total loss
	deadline := time.Now().Add(ruleCountFor)
	for _, row := range l.Rows {
		one := loss{most: row.Entries, of: row.Entries}
		if time.Now().Before(deadline) {
			if one, err = c.lossUnder(ruleFor(rules, string(row.Name)), string(row.Name), now, deadline); err != nil {
				return p, err
			}
		}
		total = loss{total.least + one.least, total.most + one.most, total.of + one.of, total.estimated || one.estimated}
	}
	p.Effect = joined(" ", effect,
		textIf(l.Total == 0, "No stream that this user may read fits at this moment."),
		textIf(l.Total > 0, fmt.Sprintf("At this moment that deletes %v in %s.", total, Counted(int64(len(l.Rows)), "stream"))),
		textIf(l.Total > len(l.Rows), fmt.Sprintf("That leaves out %s.", Counted(int64(l.Total-len(l.Rows)), "smaller stream"))), l.Gaps())
	return p, nil
}

// lossUnder returns the entries that a stream loses when it gets a rule, which may be nil.
func (c *Conn) lossUnder(rule *Rule, key string, now, deadline time.Time) (loss, error) {
	s, err := c.Stream(key)
	if Refused(err, "ERR no such key", "WRONGTYPE") { // the census is a few seconds old
		return loss{}, nil
	}
	next := s.Retention
	for _, o := range LimitOptions {
		if !next.owns(o.word) {
			next.set(o.word, rule.word(o.word))
		}
	}
	if err != nil || !next.tighter(&s.Retention.Limits) && next.compacts() == s.Retention.compacts() {
		return loss{of: s.Entries}, err
	}
	return c.lossOf(key, &s, &next, now, deadline)
}
