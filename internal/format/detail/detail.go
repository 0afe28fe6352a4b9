// Package detail lets a refusal of Millrace's own name the argument that is wrong:
//
//	ERR syntax error: unexpected "ACK-TIMEUOT"
//
// Scripts can store a refusal, so replicas must agree on its text, but the parsers of arguments do not know the feature level.
// A parser therefore attaches the detail beside the text, as the refusal's only element, and its caller decides with [Shown] or
// [ShownAt]. The text stays a prefix, because programs match on it.
//
// A refusal that Redis gives for the same input gets no detail. Neither does an argument that may be a secret.
package detail

import (
	"millrace/internal/base/level"
	"millrace/resp"
)

// maxQuoted is how many bytes of an argument a refusal repeats.
const maxQuoted = 64

// Word is an argument of a command.
type Word interface{ string | []byte }

// Quote returns the beginning of word in double quotes, escaped as by redis-cli.
func Quote[W Word](word W) string {
	if len(word) > maxQuoted {
		return Quote(word[:maxQuoted]) + "..."
	}
	return string(resp.AppendQuoted(nil, []byte(word)))
}

// Attach returns a copy of refusal with a detail.
func Attach(refusal resp.Value, detail string) *resp.Value {
	refusal.Elems = []resp.Value{resp.BulkString(detail)}
	return &refusal
}

// Got attaches the value that a refusal is about.
func Got[W Word](refusal resp.Value, value W) *resp.Value {
	return Attach(refusal, "got "+Quote(value))
}

// Unexpected attaches a word that is no option, or none at its place.
func Unexpected[W Word](refusal resp.Value, word W) *resp.Value {
	return Attach(refusal, "unexpected "+Quote(word))
}

// Expected attaches a word, and the keyword that belongs at its place.
func Expected[W Word](refusal resp.Value, keyword string, word W) *resp.Value {
	return Attach(refusal, "expected "+keyword+", got "+Quote(word))
}

// NoValue attaches an option that lacks its value.
func NoValue[W Word](refusal resp.Value, option W) *resp.Value {
	return Attach(refusal, Quote(option)+" needs a value")
}

// Shown returns a refusal with its detail at the end of its text. Any other reply comes back unchanged.
func Shown(reply *resp.Value) resp.Value { return ShownAt(level.WrongWordsAreNamed, reply) }

// ShownAt is Shown for the state machine. It drops the detail at a feature level that has none.
func ShownAt(featureLevel uint8, reply *resp.Value) resp.Value {
	if !reply.IsErr() || len(reply.Elems) == 0 {
		return *reply
	}
	text := string(reply.Str)
	switch {
	case featureLevel < level.WrongWordsAreNamed:
		return resp.Err(text)
	case text[len(text)-1] == '.':
		return resp.Err(text + " (" + string(reply.Elems[0].Str) + ")")
	}
	return resp.Err(text + ": " + string(reply.Elems[0].Str))
}
