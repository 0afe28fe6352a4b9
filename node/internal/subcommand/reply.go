package subcommand

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"millrace/internal/format/detail"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// Reply returns the reply to an operation: its result as JSON, or the error.
func Reply(result any, err error) resp.Value {
	_, unled := errors.AsType[*call.NotLeader](err)
	switch {
	case errors.Is(err, call.ErrInDoubt):
		return resp.Err("INDOUBT " + err.Error())
	case unled, errors.Is(err, call.ErrNotSent):
		return resp.Err("CLUSTERDOWN " + err.Error())
	case errors.Is(err, call.ErrTimeout), errors.Is(err, call.ErrCold):
		return resp.Err("TRYAGAIN " + err.Error())
	case err != nil:
		return resp.Err("ERR " + err.Error())
	}
	b, err := json.Marshal(result)
	if err != nil {
		return resp.Err("ERR " + err.Error())
	}
	return resp.Bulk(b)
}

// ErrSyntax is Redis's reply to a word that a command does not know.
var ErrSyntax = resp.Err("ERR syntax error")

// QuoteWord quotes an argument for a refusal. It leaves out the part before an @, because a misplaced URL may have a password.
func QuoteWord(word string) string {
	if at := strings.LastIndexByte(word, '@'); at > 0 {
		word = "..." + word[at:]
	}
	return detail.Quote(word)
}

// Unexpected returns ErrSyntax with the word that caused it.
func Unexpected(word string) resp.Value {
	return resp.Err(string(ErrSyntax.Str) + ": unexpected " + QuoteWord(word))
}

// NotInteger returns the refusal of a word that is no number, or not one that the command takes.
func NotInteger(word string) resp.Value {
	return resp.Err("ERR value is not an integer or out of range: got " + QuoteWord(word))
}

// Switches returns which of the known words, in lower case, are in argv. It refuses any other word.
func Switches(argv []string, known ...string) (has map[string]bool, refusal *resp.Value) {
	has = make(map[string]bool)
	for _, word := range argv {
		name := strings.ToLower(word)
		if !slices.Contains(known, name) {
			return nil, new(Unexpected(word))
		}
		has[name] = true
	}
	return has, nil
}
