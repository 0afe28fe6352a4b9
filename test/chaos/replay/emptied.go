package replay

import (
	"slices"

	"millrace/resp"
	"millrace/test/chaos/client"
)

// A node that stops answers a take in a batch as if there were no job, and does not run it. A player sends each transaction as one
// batch, so the log may have it without its takes. A take that is sent alone must be in the log.

// isTake reports whether a command hands out jobs. The read of a history does not.
func isTake(words []string) bool {
	readsNew := words[0] == "XREADGROUP" && words[len(words)-1] == ">"
	return readsNew || words[0] == "XCLAIM" || words[0] == "XAUTOCLAIM"
}

// isEmpty reports whether the reply to a take is the one that a stopping node gives.
func isEmpty(words []string, reply resp.Value) bool {
	if words[0] == "XAUTOCLAIM" {
		return shown(reply) == shown(resp.Array(resp.BulkString("0-0"), resp.Array(), resp.Array()))
	}
	return !reply.IsErr() && len(reply.Elems) == 0
}

// dropEmptied reports whether call is the transaction o without its takes, and these have answered nothing.
// If so, it removes them from the reply of o.
func (o *Op) dropEmptied(call Call) bool {
	rest := slices.DeleteFunc(slices.Clone(o.Commands), isTake)
	if len(rest) == len(o.Commands) || !sameCommands(rest, call.Commands) {
		return false
	}
	if o.Outcome != client.Replied || o.Reply.IsErr() { // a lost condition answers for all commands
		return true
	}
	if len(o.Reply.Elems) != len(o.Commands) {
		return false
	}
	var replies []resp.Value
	for i, words := range o.Commands {
		if !isTake(words) {
			replies = append(replies, o.Reply.Elems[i])
		} else if !isEmpty(words, o.Reply.Elems[i]) {
			return false
		}
	}
	o.Reply = replies[0]
	if call.Multi {
		o.Reply = resp.Array(replies...)
	}
	return true
}
