package protocol

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// PlainPolicies rewrites stream-policies as a person has written them into the text that ParsePolicies reads; see values.go.
// It drops quotes and byte order marks, makes the values plain, and puts semicolons between rules:
//
//	"log:*" TRIM-MAXAGE 1w
//	job:*   TRIM-MAXLEN 0            becomes   log:* TRIM-MAXAGE 7d; job:* TRIM-MAXLEN 0 FULL-BYTES 1536mb
//	        FULL-BYTES 1.5 GiB
//
// A line that begins with an option goes on with the rule before it. A text that needs no change comes back as it is.
// ParsePolicies finds the faults that are not about quotes or units.
func PlainPolicies(text string) (string, error) {
	if len(text) > maxPoliciesText {
		return text, nil
	}
	rules, marked, err := plainRules(text)
	if err != nil {
		return text, err
	}
	if _, fault := ParsePolicies([]byte(text)); fault == "" && !marked {
		return text, nil
	}
	return strings.Join(rules, "; "), nil
}

// plainRules returns the plain text of each rule, or of those before a wrong one. marked is that of policyWords.
func plainRules(text string) (rules []string, marked bool, err error) {
	words, marked, err := policyWords(text)
	if len(words) == 1 && marked && strings.ContainsFunc(words[0].text, unicode.IsSpace) { // the quotes are around the whole text
		words, _, err = policyWords(words[0].text)
	}
	if err != nil {
		return nil, marked, err
	}
	for len(words) > 0 {
		var rule string
		if rule, words, err = cutRule(words); err != nil {
			return rules, marked, fmt.Errorf("rule %d: %w", len(rules)+1, err)
		}
		rules = append(rules, rule)
	}
	return rules, marked, nil
}

// CheckWrittenPolicies makes the checks that stream-policies get in a setting or a file, beyond those of CONFIG SET.
// It names an unknown option, and refuses an age without a unit: meant as seconds, it would delete entries far too early.
func CheckWrittenPolicies(text string) error {
	rules, _, err := plainRules(text)
	if word, ok := errors.AsType[unknownOptionError](err); ok {
		var names []string
		for i := range LimitOptions {
			names = append(names, LimitOptions[i].Name)
		}
		return fmt.Errorf("rule %d: %.40q is not an option; the options are %s and TRIM-REFS", len(rules)+1, string(word), strings.Join(names, ", "))
	}
	for i, rule := range rules {
		for option := range slices.Chunk(strings.Fields(rule)[1:], 2) {
			name, age := strings.ToUpper(option[0]), option[1]
			if slices.Contains(durationOptions, name) && strings.Trim(age, "0123456789") == "" && strings.Trim(age, "0") != "" {
				return fmt.Errorf("rule %d: %s %.40s needs a unit: write %.40[3]ss for seconds, or %.40[3]sms for milliseconds", i+1, name, age)
			}
		}
	}
	return err
}

// policyWord is a word of stream-policies without its quotes.
type policyWord struct {
	text                      string
	afterLine, afterSemicolon bool // whether there is a line end or a semicolon between it and the word before
}

func (w policyWord) isOption() bool { return isPolicyOption([]byte(w.text)) }

const byteOrderMark = '\ufeff'

// closingQuotes holds the quotes by those that open them. Word processors make the last two pairs.
var closingQuotes = map[rune]string{'"': `"`, '\'': "'", '“': "”", '‘': "’"}

func endsPolicyWord(r rune) bool { return r == ';' || unicode.IsSpace(r) }

// policyWords splits a text into words. marked says that it has dropped quotes or a byte order mark.
// A quote counts only at the beginning of a word.
func policyWords(text string) (words []policyWord, marked bool, err error) {
	for {
		rest := strings.TrimLeftFunc(text, func(r rune) bool { return endsPolicyWord(r) || r == byteOrderMark })
		gap := text[:len(text)-len(rest)]
		if marked = marked || strings.ContainsRune(gap, byteOrderMark); rest == "" {
			return words, marked, nil
		}
		w := policyWord{afterLine: strings.ContainsAny(gap, "\r\n"), afterSemicolon: strings.Contains(gap, ";")}
		first, size := utf8.DecodeRuneInString(rest)
		if closing, quoted := closingQuotes[first]; quoted {
			var closed bool
			w.text, text, closed = strings.Cut(rest[size:], closing)
			if next, _ := utf8.DecodeRuneInString(text); !closed || text != "" && !endsPolicyWord(next) {
				return nil, false, fmt.Errorf(`the quote in %.40q does not close at the end of a word; \%c stands for the character itself`, rest, first)
			}
			marked = true
		} else if end := strings.IndexFunc(rest, endsPolicyWord); end >= 0 {
			w.text, text = rest[:end], rest[end:]
		} else {
			w.text, text = rest, ""
		}
		words = append(words, w)
	}
}

// cutRule returns the plain text of the rule that begins words, and the words after it.
func cutRule(words []policyWord) (rule string, rest []policyWord, err error) {
	pattern := words[0].text
	switch first, _ := utf8.DecodeRuneInString(pattern); {
	case pattern == "":
		return "", nil, errors.New("the pattern is empty")
	case strings.ContainsFunc(pattern, endsPolicyWord):
		return "", nil, fmt.Errorf("the pattern %.40q has a blank or a semicolon: write ? in its place", pattern)
	case closingQuotes[first] != "" || first == byteOrderMark: // so that the plain text means the same when it is set again
		pattern = `\` + pattern
	}
	plain := []string{pattern}
	endsValue := func(w policyWord) bool { return w.afterLine || w.afterSemicolon || w.isOption() }
	for rest = words[1:]; len(rest) > 0 && !rest[0].afterSemicolon && (!rest[0].afterLine || rest[0].isOption()); {
		option := rest[0].text
		if rest = rest[1:]; len(rest) == 0 || rest[0].afterSemicolon {
			return "", nil, errRuleForm
		}
		n := 1 + slices.IndexFunc(rest[1:], endsValue) // a value may have blanks: 1.5 GiB
		if n == 0 {
			n = len(rest)
		}
		var parts []string
		for _, w := range rest[:n] {
			parts = append(parts, w.text)
		}
		value, err := PlainValue(option, strings.Join(parts, " "))
		if err != nil {
			return "", nil, err
		}
		if !isPolicyOption([]byte(option)) {
			return "", nil, unknownOptionError(option)
		}
		if value == "" || strings.ContainsFunc(value, endsPolicyWord) {
			return "", nil, fmt.Errorf("%s: %.40q is not one value; a semicolon or a line end separates rules", option, value)
		}
		plain, rest = append(plain, option, value), rest[n:]
	}
	return strings.Join(plain, " "), rest, nil
}
