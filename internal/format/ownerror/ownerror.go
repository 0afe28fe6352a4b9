// Package ownerror lists the error replies that Millrace gives and Redis does not. No program was written with them in mind,
// so the state machine undoes a script or a transaction that meets one, and the router counts them for an alert.
//
// The list decides what replicas undo. So once a level is released, a new or changed entry must hold only from the next level on.
package ownerror

import (
	"bytes"
	"slices"
	"strings"
)

// Kind is the reason for a refusal.
type Kind uint8

// The kinds. None stands for every other reply.
const (
	None     Kind = iota
	Limit         // a value, command, transaction or reply is too large, or is too much work
	Missing       // Millrace lacks the command, lacks it in scripts, or has it turned off
	Space         // the disks are nearly full
	Overload      // a queue or the memory of the node is full, or a user has too many clients
	Closed        // an operator has closed the key to the write, with FULL-BYTES or a mirror
	Kinds         // the number of kinds
)

// String returns the kind as the label of a metric.
func (k Kind) String() string {
	return [Kinds]string{"none", "limit", "missing", "space", "overload", "closed"}[k]
}

// The beginnings of the replies of a script and of a transaction that were undone. The refusal of the command follows.
const (
	ScriptUndone = "UNDONE The script was undone, because a command was refused: "
	ExecUndone   = "EXECABORT Transaction discarded because of: "
)

// WrongUnit begins, behind ERR, the refusal of a number in the wrong unit. It is of the kind Limit. No command gives it below level 7.
const WrongUnit = "wrong unit: "

// IsWrongUnit reports whether the text of an error reply is such a refusal.
func IsWrongUnit(text []byte) bool { return bytes.HasPrefix(text, []byte("ERR "+WrongUnit)) }

// words has the refusals that have a first word of their own.
var words = map[string]Kind{"OVERBUDGET": Limit, "NOSPACE": Space, "OVERLOADED": Overload, "FULL": Closed, "MIRRORED": Closed}

// limits has the beginnings of the refusals of the kind Limit, without ERR. Case does not matter.
var limits = []string{
	// sizes of keys and values
	"the key is longer than", "string exceeds maximum", "a field of a hash or a member", "a member of a set has at most",
	"elements are too large", "an entry has at most", "a stream has at most", "the name of a channel has at most", "the pattern is longer",
	"the name of a group or a consumer",
	// sizes of commands and transactions
	"the command has more than", "the command names more than", "the command adds more than", "SPOP takes at most",
	"ZPOPMIN takes at most", "ZPOPMAX takes at most",
	"the command, or the transaction,", "the transaction is larger than", "more keys are watched than", "a script may publish at most",
	// work
	"the command needs more than", "the command would ", "the command may have to read", "the command needs too many cold", "the pattern takes",
	"the fields that the command names", "KEYS ", "the value has more than", "the value takes more than", "the value is too large",
	"the stream has more than", "insufficient memory, transient memory for LCS",
	// sizes of replies
	"the reply would take more than", "the reply is larger than",
}

// missing has the beginnings of refusals of the kind Missing, like limits. See commands.go for the others.
var missing = []string{
	"copying to another database is not supported", "a field of the hash has a time to live", "MOVE is not", "SWAPDB is not", "MIGRATE is not",
	"FLUSHDB is not allowed", "FLUSHALL is not allowed", "FLUSHALL goes to all shards", "SELECT cannot change the database",
}

// namingCommand has the beginnings of the refusals that quote the name of a command.
var namingCommand = []string{"unknown command '", "unknown Redis command called from script: '", "this Redis command is not allowed from script: '"}

// inLua has the messages of the interpreter for its limits of nesting, and for the functions that it lacks.
var inLua = []string{
	"stack overflow", "excessive nesting (", "too many nested data structures (", "pattern too complex",
	"attempt to call field 'new' (a nil", "attempt to call field 'acl_check_cmd' (a nil",
}

// InLua reports whether the error with which a script has ended is one of the interpreter that Redis would not give.
func InLua(text []byte) bool {
	return bytes.Contains(text, []byte("user_script:")) && slices.ContainsFunc(inLua, func(part string) bool { return bytes.Contains(text, []byte(part)) })
}

// Of returns the kind of the text of an error reply.
func Of(text []byte) Kind {
	for _, undone := range []string{ExecUndone, ScriptUndone} {
		if cause, ok := bytes.CutPrefix(text, []byte(undone)); ok {
			if kind := Of(cause); kind != None {
				return kind
			}
			return ofSentence(cause)
		}
	}
	word, rest, _ := bytes.Cut(text, []byte(" "))
	switch string(word) {
	case "ERR":
		return ofSentence(rest)
	case "EXECABORT":
		if bytes.HasPrefix(rest, []byte("Transaction discarded because it")) { // "it needs more than …", "its replies …"
			return Limit
		}
	}
	return words[string(word)]
}

// ofSentence is Of for the text behind ERR.
func ofSentence(text []byte) Kind {
	begins := func(start string) bool {
		return len(text) >= len(start) && strings.EqualFold(string(text[:len(start)]), start)
	}
	switch {
	case slices.ContainsFunc(limits, begins), InLua(text), begins(WrongUnit):
		return Limit
	case slices.ContainsFunc(missing, begins), begins("'") && bytes.Contains(text, []byte("' needs feature level")),
		slices.ContainsFunc(namingCommand, begins) && (IsForeign(quotedName(text)) || slices.Contains(notInScripts, quotedName(text))):
		return Missing
	}
	return None
}
