package replay

import (
	"cmp"
	"slices"

	"millrace/resp"
)

// A server has some freedom when it keeps the TRIM options of a stream: it may delete an entry as soon as the policy allows that,
// and must have deleted it after the first _DUE that comes a second later. So the model keeps the entry until then, and
// [Model.certain] leaves it out of the replies that are compared.

// trimWithinMS is the time that a server may keep an entry that has to go.
const trimWithinMS = 1000

// entryOverhead is more than the bytes that a server counts for an entry beside its fields.
const entryOverhead = 64

// retention is the policy of a stream. A negative limit is off.
type retention struct {
	maxLen, maxBytes, maxAgeMS int64
	acked                      bool
	overMS                     map[ID]int64 // since when an entry has been beyond maxLen or maxBytes
	// markedMS has the times from which the ages of entries count, where that is not the time in the ID. lastMarkMS is the latest.
	markedMS   map[ID]int64
	lastMarkMS int64
}

// retentionOf returns the policy in the words of an XCFGSET, or nil.
func retentionOf(words []string) *retention {
	r := &retention{
		maxLen: optional(words, "TRIM-MAXLEN", -1), maxBytes: optional(words, "TRIM-MAXBYTES", -1), maxAgeMS: optional(words, "TRIM-MAXAGE", -1),
		acked: flag(words, "ACKED"), overMS: map[ID]int64{}, markedMS: map[ID]int64{},
	}
	if max(r.maxLen, r.maxBytes, r.maxAgeMS) < 0 {
		return nil
	}
	return r
}

// beyond reports whether the entry at index i is beyond the limit of length or bytes, if each entry has so many bytes beside its fields.
func (s *stream) beyond(i int, overhead int64) bool {
	r, size := s.retention, int64(0)
	if r.acked && s.referenced(s.entries[i].id) {
		return false
	}
	for _, e := range s.entries[i:] {
		size += overhead
		for f := 1; f < len(e.fields); f += 2 { // a server need not store the names of fields again
			size += int64(len(e.fields[f]))
		}
	}
	return r.maxLen >= 0 && int64(len(s.entries)-i) > r.maxLen || r.maxBytes >= 0 && size > r.maxBytes
}

// noteAge notes the age of a new entry. If its ID is more than a second ahead, it counts from the next eighth of the
// policy's age, and no later entry goes before it. r may be nil.
func (r *retention) noteAge(id ID, nowMS int64) {
	if r == nil || r.maxAgeMS < 0 {
		return
	}
	isAhead := int64(id.MS) > nowMS+1000
	if part := r.maxAgeMS / 8; isAhead {
		r.lastMarkMS = (nowMS + part - 1) / part * part
	}
	if isAhead || int64(id.MS) < r.lastMarkMS {
		r.markedMS[id] = r.lastMarkMS
	}
}

// tooOld reports whether an entry was older than the policy allows at a time.
func (r *retention) tooOld(id ID, atMS int64) bool {
	return r.maxAgeMS >= 0 && cmp.Or(r.markedMS[id], int64(id.MS))+r.maxAgeMS < atMS
}

// noteOver notes the entries that a command has pushed beyond a limit.
func (m *Model) noteOver(s *stream) {
	if s.retention == nil {
		return
	}
	for i, e := range s.entries {
		if _, noted := s.retention.overMS[e.id]; !noted && s.beyond(i, 0) {
			s.retention.overMS[e.id] = m.NowMS
		}
	}
}

// retain deletes the entries that a server must have deleted after a _DUE.
func (m *Model) retain(s *stream) {
	r, byMS := s.retention, m.NowMS-trimWithinMS
	if r == nil {
		return
	}
	agesWait := byMS <= m.StepMS+r.maxAgeMS
	s.entries = slices.DeleteFunc(s.entries, func(e entry) bool {
		sinceMS, over := r.overMS[e.id]
		return (over && sinceMS <= byMS) || (!agesWait && r.tooOld(e.id, byMS))
	})
}

// certain returns the reply to a command without the entries that a server is free to have or to lack.
func (m *Model) certain(words []string, reply resp.Value) resp.Value {
	if words[0] != "XRANGE" || reply.IsErr() {
		return reply
	}
	s := m.streams[words[1]]
	if s == nil || s.retention == nil {
		return reply
	}
	return resp.Array(slices.DeleteFunc(slices.Clone(reply.Elems), func(e resp.Value) bool {
		id := parseID(string(e.Elems[0].Str), 0)
		i, ok := s.find(id)
		return ok && (s.beyond(i, entryOverhead) || s.retention.tooOld(id, m.NowMS))
	})...)
}

// certainOf is certain for the reply to a call that has just run. Only the last command of a transaction looks at such entries.
func (m *Model) certainOf(call Call, reply resp.Value) resp.Value {
	last := len(call.Commands) - 1
	if !call.Multi || len(reply.Elems) != last+1 {
		return reply
	}
	return resp.Array(append(slices.Clone(reply.Elems[:last]), m.certain(call.Commands[last], reply.Elems[last]))...)
}
