package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
)

// Default is the name of the user that a connection has until it logs in as another.
const Default = "default"

const (
	closeRule      = "errors:close"
	standaloneRule = "mode:standalone"
)

// User is one user. It never changes.
type User struct {
	Name    string
	Made    uint64 // see [Rules]
	Enabled bool   // may log in
	NoPass  bool   // every password is right
	// SkipSanitize is a flag of Redis for RESTORE. It is kept and shown, and has no effect:
	// every payload is checked.
	SkipSanitize bool
	// CloseOnError is the rule errors:close. In place of an error that a later try may not get, such as CLUSTERDOWN or
	// FULL, the connection is closed. It serves producers that take every reply for success.
	CloseOnError bool
	// Standalone is the rule mode:standalone. The user sees a standalone Redis in database 0 too. It serves clients that
	// look at the server before they select a database.
	Standalone bool
	// Passwords are SHA-256 sums in lower-case hex, the oldest first.
	Passwords []string
	// Selectors grant permissions independently of each other. The first is the user's own
	// rules, the others were written in parentheses.
	Selectors []*Selector
	// Quota has the limits of the user; nil: there are none.
	Quota *Quota
}

// New returns a user as ACL SETUSER makes it without rules: it cannot log in and may do
// nothing.
func New(name string) *User { return &User{Name: name, Selectors: []*Selector{{}}} }

// NewDefault returns the user "default" of a new server. It may do everything. Without a
// password it needs none.
func NewDefault(password string) *User {
	u := New(Default)
	u.Enabled, u.NoPass = true, password == ""
	if password != "" {
		u.Passwords = []string{Hash(password)}
	}
	u.Selectors[0] = &Selector{allKeys: true, allChannels: true, base: true}
	return u
}

// Hash returns the form in which a password is kept.
func Hash(password string) string {
	sum := sha256.Sum256([]byte(password))
	return hex.EncodeToString(sum[:])
}

// Accepts reports whether the user may log in with a password. Its duration does not
// depend on the password.
func (u *User) Accepts(password []byte) bool {
	sum := []byte(Hash(string(password)))
	right := 0
	for _, p := range u.Passwords {
		right |= subtle.ConstantTimeCompare(sum, []byte(p))
	}
	return u.Enabled && (u.NoPass || right == 1)
}

// clone returns a copy that can be changed. Its selectors are shared until they are changed.
func (u *User) clone() *User {
	c := *u
	c.Passwords = slices.Clone(u.Passwords)
	c.Selectors = slices.Clone(u.Selectors)
	return &c
}

// RuleError is a rule that is refused. Its text is that of Redis.
type RuleError struct{ Rule, Why string }

func (e *RuleError) Error() string {
	return fmt.Sprintf("Error in ACL SETUSER modifier '%s': %s", e.Rule, e.Why)
}

// Reasons of a refused rule, with Redis's texts.
const (
	whySyntax     = "Syntax error"
	whyUnknown    = "Unknown command or category name in ACL"
	whyAllKeys    = "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns"
	whyAllChans   = "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to start with an empty list of channels"
	whyNoPassword = "The password you are trying to remove from the user does not exist"
	whyNoHash     = "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters"
	whySubcommand = "Allowing first-arg of a subcommand is not supported"
)

// Apply returns the user as it is after the rules, which are words of ACL SETUSER. If one
// is wrong, none has an effect, and the error has the text of Redis's reply. Commands are
// looked up in t.
func (u *User) Apply(t command.Table, rules []string) (*User, error) {
	rules, err := joinSelectors(rules)
	if err != nil {
		return nil, err
	}
	u = u.clone()
	for _, rule := range rules {
		if why := u.apply(t, rule); why != "" {
			return nil, &RuleError{rule, why}
		}
	}
	// The cluster keeps the text of the rules. A user that it does not describe must not be made.
	if same, err := parseUser(t, u.Name, u.Rules()); err != nil || same.Rules() != u.Rules() {
		return nil, fmt.Errorf("the rules would not be understood when they are read again: %s", u.Rules())
	}
	return u, nil
}

// joinSelectors joins the words of each selector: "(+get", "~a)" become "(+get ~a)".
func joinSelectors(words []string) ([]string, error) {
	out := make([]string, 0, len(words))
	for i := 0; i < len(words); i++ {
		start := i
		if strings.HasPrefix(words[i], "(") {
			for !strings.HasSuffix(words[i], ")") {
				if i++; i == len(words) {
					return nil, errors.New("Unmatched parenthesis in acl selector starting at '" + words[start] + "'.")
				}
			}
		}
		out = append(out, strings.Join(words[start:i+1], " "))
	}
	return out, nil
}

// apply changes u by one rule, and returns why it is refused, or "".
func (u *User) apply(t command.Table, rule string) (why string) {
	if rule == "" {
		return "" // as in Redis
	}
	if strings.HasPrefix(rule, "(") && strings.HasSuffix(rule, ")") {
		s, ends := &Selector{}, false
		for word := range strings.FieldsSeq(rule[1 : len(rule)-1]) {
			if why := s.apply(t, word); why != "" {
				return why
			}
			ends = ends || strings.HasSuffix(word, ")")
		}
		if ends {
			return whySyntax // Redis takes the pattern "~a)", but it would end the selector when the rules are read again
		}
		u.Selectors = append(u.Selectors, s)
		return ""
	}
	word := strings.ToLower(rule)
	if u.applyWord(word) {
		return ""
	}
	if limit, ok := strings.CutPrefix(word, limitRule); ok {
		return u.setLimit(limit)
	}
	switch rule[:min(1, len(rule))] {
	case ">":
		u.addPassword(Hash(rule[1:]))
		return ""
	case "#":
		if !validHash(rule[1:]) {
			return whyNoHash
		}
		u.addPassword(rule[1:])
		return ""
	case "<":
		return u.removePassword(Hash(rule[1:]))
	case "!":
		if !validHash(rule[1:]) {
			return whyNoHash
		}
		return u.removePassword(rule[1:])
	}
	own := u.Selectors[0].clone()
	u.Selectors[0] = own
	return own.apply(t, rule)
}

// applyWord changes u by a rule that is one fixed word, and reports whether there is such a
// rule for a user.
func (u *User) applyWord(word string) bool {
	switch word {
	case "on":
		u.Enabled = true
	case "off":
		u.Enabled = false
	case "nopass":
		u.NoPass, u.Passwords = true, nil
	case "resetpass":
		u.NoPass, u.Passwords = false, nil
	case "sanitize-payload":
		u.SkipSanitize = false
	case "skip-sanitize-payload":
		u.SkipSanitize = true
	case closeRule:
		u.CloseOnError = true
	case "errors:reply":
		u.CloseOnError = false
	case standaloneRule:
		u.Standalone = true
	case "mode:cluster":
		u.Standalone = false
	case "clearselectors":
		u.Selectors = u.Selectors[:1:1]
	case "reset":
		made := u.Made
		*u = *New(u.Name)
		u.Made = made
	default:
		return false
	}
	return true
}

func (u *User) addPassword(hash string) {
	u.NoPass = false
	if !slices.Contains(u.Passwords, hash) {
		u.Passwords = append(u.Passwords, hash)
	}
}

func (u *User) removePassword(hash string) (why string) {
	i := slices.Index(u.Passwords, hash)
	if i < 0 {
		return whyNoPassword
	}
	u.Passwords = slices.Delete(u.Passwords, i, i+1)
	return ""
}

func validHash(s string) bool {
	return len(s) == 2*sha256.Size && strings.Trim(s, "0123456789abcdef") == ""
}

// Flags returns the words that ACL GETUSER shows as the flags of u. The rules that Redis lacks are
// among them, because it has no other place for them.
func (u *User) Flags() []string {
	flags := []string{"off"}
	if u.Enabled {
		flags[0] = "on"
	}
	if u.NoPass {
		flags = append(flags, "nopass")
	}
	sanitize := "sanitize-payload"
	if u.SkipSanitize {
		sanitize = "skip-sanitize-payload"
	}
	flags = append(flags, sanitize)
	if u.CloseOnError {
		flags = append(flags, closeRule)
	}
	if u.Standalone {
		flags = append(flags, standaloneRule)
	}
	return append(flags, u.Quota.rules()...)
}

// NewerRule returns a rule of u that a cluster at a feature level must not keep, and the level that the rule needs.
// A node that cannot read a rule keeps its user from logging in. The rule is "" if there is none.
func (u *User) NewerRule(active uint8) (rule string, needs uint8) {
	for _, flag := range u.Flags() {
		name, _, _ := strings.Cut(flag, "=")
		if ruleLevels[name] > active {
			return name, ruleLevels[name]
		}
	}
	for word := range strings.FieldsSeq(u.Rules()) {
		switch rule := strings.Trim(word, "()"); {
		case active < level.MoreSentinelRules && isNewSentinelRule(rule):
			return rule, level.MoreSentinelRules
		case active < level.NewCommandRules && newCommandRule.MatchString(rule):
			return rule, level.NewCommandRules
		}
	}
	return "", 0
}

var newCommandRule = regexp.MustCompile(`^[+-](sentinel(\|.*)?|millrace\|(keysizes|doctor))$`)

// isNewSentinelRule reports whether a rule names a subcommand of SENTINEL that version 1.1 does not know.
func isNewSentinelRule(rule string) bool {
	return sentinelRule.MatchString(rule) && !oldSentinelRule.MatchString(rule)
}

var (
	sentinelRule    = regexp.MustCompile(`^[+-]sentinel\|`)
	oldSentinelRule = regexp.MustCompile(`\|(get-master-addr-by-name|help|masters?|replicas|sentinels|slaves)$`)
)

// ruleLevels has the feature levels of the rules that not every release reads. A rule with a value is named without it.
var ruleLevels = map[string]uint8{closeRule: level.AdaptingRules, standaloneRule: level.AdaptingRules, scriptRule: level.AdaptingRules}

// Rules returns the rules of u as ACL LIST shows them. A new user to which they are applied
// is equal to u.
func (u *User) Rules() string {
	words := u.Flags()
	for _, p := range u.Passwords {
		words = append(words, "#"+p)
	}
	words = append(words, u.Selectors[0].String())
	for _, s := range u.Selectors[1:] {
		words = append(words, "("+s.String()+")")
	}
	return strings.Join(words, " ")
}
