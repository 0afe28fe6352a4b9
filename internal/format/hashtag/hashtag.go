// Package hashtag proposes a name for a key that must share the slot of another key. The router and the tools
// use it in their errors, so that they give the same advice.
package hashtag

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"millrace/internal/kv"
)

// maxName is the length of the longest name that DEAD-LETTER takes.
const maxName = 1024

// DeadLetterAdvice returns "" if the stream dead is in the slot of the stream key. Otherwise it returns a sentence on
// one line that names a better stream: {orders}:dead in place of orders:dead.
func DeadLetterAdvice(key, dead string) string {
	if kv.Slot([]byte(key)) == kv.Slot([]byte(dead)) {
		return ""
	}
	advice := "give both names the same {tag}"
	if name, ok := beside(key, dead); ok {
		advice = "use " + name
	}
	return "Dead letters must be in the slot of their stream: " + advice
}

// DeadLetterName proposes a name for the dead letters of the stream key. It reports false if it finds none.
func DeadLetterName(key string) (string, bool) {
	if tagOf(key) != key {
		return key + ":dead", true
	}
	return beside(key, key+":dead")
}

// beside returns a name that resembles name and is in the slot of key. It reports false if there is none that fits into a
// message. For example, no tag can stand for a key with a closing brace.
func beside(key, name string) (string, bool) {
	if len(key) > maxName || len(name) > maxName {
		return "", false
	}
	tag, plain := tagOf(key), strings.NewReplacer("{", "", "}", "").Replace(name)
	better := "{" + tag + "}:" + plain
	if i := indexWord(plain, tag); i >= 0 {
		better = plain[:i] + "{" + tag + "}" + plain[i+len(tag):]
	}
	if better == key || strings.Trim(better, "{}") == tag {
		better += ":dead"
	}
	printable := utf8.ValidString(better) && !strings.ContainsFunc(better, func(r rune) bool { return !unicode.IsPrint(r) })
	return better, printable && len(better) <= maxName && kv.Slot([]byte(better)) == kv.Slot([]byte(key))
}

// tagOf returns the part of key that decides its slot.
func tagOf(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		return tag
	}
	return key
}

// indexWord returns the first index of word in s at which no letter or digit touches it, or -1.
func indexWord(s, word string) int {
	inWord := func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }
	for i := range s {
		if rest, ok := strings.CutPrefix(s[i:], word); ok {
			before, _ := utf8.DecodeLastRuneInString(s[:i])
			after, _ := utf8.DecodeRuneInString(rest)
			if !inWord(before) && !inWord(after) {
				return i
			}
		}
	}
	return -1
}
