package router

import (
	"bytes"
	"errors"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/fanout"
	"millrace/stream/protocol"
)

// CONFIG SET stream-policies text if-stream-policies old
//
// The rules are one text, so a client that changes one rule must not overwrite a change that it has not seen. The first
// shard, which also answers CONFIG GET, compares and sets in one record. The other shards then copy its rules.
const ifPolicies = "if-stream-policies"

const (
	textPoliciesChanged = "ERR stream-policies have changed since they were read. The command was not done."
	textPoliciesPartly  = "INDOUBT The rules are set, but some shards may still have the old ones: set them again"
	// maxPolicyRounds bounds the attempts to copy the rules. One fails only if another change reaches a shard meanwhile.
	maxPolicyRounds = 32
)

// replacePolicies sets stream-policies to a plain text, if CONFIG GET would answer old.
func (c *conn) replacePolicies(q *request, old, text []byte) {
	switch r := c.r; {
	case !r.awaitLevel():
		c.refuse(q, textNoSlot)
		return
	case r.level != nil && r.level() < level.ConditionalPolicies:
		c.refuse(q, fmt.Sprintf("ERR '%s' needs feature level %d, and the cluster is at %d: see millrace cluster upgrade", ifPolicies, level.ConditionalPolicies, r.level()))
		return
	}
	if refusal := protocol.RefuseUnitsOfPolicies(text, old); refusal != nil {
		c.answer(q, *refusal)
		return
	}
	c.serially(q, func() ([]byte, error) {
		first := c.r.topology().Shards()[0].ID
		r, err := q.do(forever, newCall(first, call.Write, op.SetPolicies(old, text)))
		if err != nil {
			return nil, err
		}
		if set, err := r.sum(); err != nil {
			return nil, err
		} else if set == 0 {
			return nil, fanout.Refusal(textPoliciesChanged)
		}
		for range maxPolicyRounds {
			done, err := q.copyPolicies(first)
			if done || errors.Is(err, errGone) {
				return q.ok(err)
			}
			if err != nil {
				break
			}
		}
		return nil, fanout.Refusal(textPoliciesPartly)
	})
}

// suspectPolicies returns the text of stream-policies among the commands of a CONFIG SET, if it has a number that looks like the
// wrong unit. Otherwise it returns nil.
func suspectPolicies(cmds [][][]byte) []byte {
	for _, argv := range cmds {
		if string(argv[1]) == protocol.PoliciesSetting && protocol.RefuseUnitsOfPolicies(argv[2], nil) != nil {
			return argv[2]
		}
	}
	return nil
}

// refuseNewUnits refuses a text of stream-policies with a number in the wrong unit, unless the stored rules have that number already.
func (q *request) refuseNewUnits(text []byte) error {
	first := q.c.r.topology().Shards()[0].ID
	stored, err := q.readPolicies(newCall(first, call.Read, op.Settings()))
	if err != nil {
		return err
	}
	if refusal := protocol.RefuseUnitsOfPolicies(text, stored[0]); refusal != nil {
		return fanout.Refusal(refusal.Str)
	}
	return nil
}

// copyPolicies gives all shards the rules of the first one, and reports whether each has taken them. It reads the first
// shard last, and a shard refuses if its rules have changed since the reading. So no shard goes back to older rules.
func (q *request) copyPolicies(first uint32) (done bool, err error) {
	reads := q.c.r.everyShard(call.Read, op.Settings())
	before, err := q.readPolicies(reads...)
	if err != nil {
		return false, err
	}
	newest, err := q.readPolicies(newCall(first, call.Read, op.Settings()))
	if err != nil {
		return false, err
	}
	var writes []fanout.Call
	for i := range reads {
		if shard := reads[i].Shard; shard != first && !bytes.Equal(before[i], newest[0]) {
			writes = append(writes, newCall(shard, call.Write, op.SetPolicies(before[i], newest[0])))
		}
	}
	if len(writes) == 0 {
		return true, nil
	}
	r, err := q.do(forever, writes...)
	if err != nil {
		return false, err
	}
	set, err := r.sum()
	return err == nil && set == int64(len(writes)), err
}

// readPolicies makes calls of _SETTINGS, and returns the text of stream-policies from each.
func (q *request) readPolicies(calls ...fanout.Call) ([][]byte, error) {
	r, err := q.do(forever, calls...)
	if err != nil {
		return nil, err
	}
	texts := make([][]byte, len(calls))
	for i, j := range r.all {
		var settings resp.Value
		if settings, err = j.value(); err != nil {
			return nil, err
		}
		for n := 1; n < len(settings.Elems); n += 2 {
			if string(settings.Elems[n-1].Str) == protocol.PoliciesSetting {
				texts[i] = settings.Elems[n].Str
			}
		}
	}
	return texts, nil
}
