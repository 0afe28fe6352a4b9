package router

import (
	"bytes"
	"errors"
	"slices"

	"millrace/call"
	"millrace/command"
	"millrace/internal/format/partition"
	"millrace/internal/service/dispatch"
	"millrace/resp"
	"millrace/router/internal/merged"
	"millrace/stream"
)

// A mixedRead is an XREAD or XREADGROUP of which some names may be partitioned streams. It runs in the writer, and
// reads one span of names after another. It does not block; blockedRead calls it again and again.
type mixedRead struct {
	*xread                      // its parts are not used
	layouts []*partition.Layout // for each key; nil: ordinary
	end     int64               // of the BLOCK time, or forever

	ahead  *delivery // see sendAhead
	pass   readPass
	waited bool   // the keys and groups were found in order before
	held   []bool // for each key: a mirror's copy has entries that it cannot show yet
}

// readPass tells a read of a group where to begin, and what follows if it finds nothing.
type readPass struct {
	// mayWait says that a wait on all shards follows, so that the read need not hear from each of them.
	mayWait bool
	// lookFirst says that there is no reason to expect an entry, so that no record is spent on a try.
	lookFirst bool
	// ready, unless it has no partitions, has just been reported to have entries.
	ready shardOfKey
}

// shardOfKey is the partitions that one shard has of the stream at position key.
type shardOfKey struct {
	key        int
	shard      uint32
	partitions []int
}

// span is the keys from first up to end: one partitioned stream, or ordinary ones that follow each other.
type span struct{ first, end int }

// partitioned returns x as a mixedRead if the connection believes that it names a partitioned stream, otherwise nil.
func (x *xread) partitioned() *mixedRead {
	var m *mixedRead
	for i, key := range x.Keys {
		if l := x.q.c.layoutOf(key); l != nil {
			if m == nil {
				m = x.mixed()
			}
			m.layouts[i] = l
		}
	}
	return m
}

// mixed returns x as a mixedRead that takes all names for ordinary.
func (x *xread) mixed() *mixedRead {
	x.IDs = slices.Clone(x.IDs) // because they are pinned
	return &mixedRead{xread: x, layouts: make([]*partition.Layout, len(x.Keys)), held: make([]bool, len(x.Keys)), end: forever}
}

// read reads once from all streams. If a layout or the map of shards has changed, it begins again.
func (m *mixedRead) read() []byte {
	until := min(m.r.now()+int64(m.r.lim.Patience), graced(m.end))
	for tries := 0; ; tries++ {
		reply := m.readSpans()
		redirect := partition.RedirectIn(reply)
		switch {
		case redirect == nil && !bytes.Equal(reply, replyMoved):
			return m.orDrained(reply)
		case m.r.now() >= until:
			return errorReply(textTimeout)
		case tries > 0 && !m.q.c.pipe.sleep(dispatch.Backoff(tries), nil):
			return m.orDrained(nobody)
		}
		if redirect != nil {
			if failed := m.relearn(redirect.Layout.Name); failed != nil {
				return m.orDrained(failed)
			}
		}
		m.pass.ready = shardOfKey{}
	}
}

// orDrained returns reply, or an error if a drain has cut short the calls of a client that is still there.
func (m *mixedRead) orDrained(reply []byte) []byte {
	switch {
	case len(reply) > 0 || !m.q.c.pipe.isDraining():
		return reply
	case m.Grouped:
		return errorReply(textInDoubt)
	}
	return errorReply(textStopping)
}

func (m *mixedRead) relearn(name []byte) (failed []byte) {
	l, failed := m.q.relearn(name, m.end)
	for i, key := range m.Keys {
		if failed == nil && bytes.Equal(key, name) {
			m.layouts[i] = l
		}
	}
	return failed
}

func (m *mixedRead) spans() (spans []span) {
	for i, l := range m.layouts {
		if l == nil && i > 0 && m.layouts[i-1] == nil {
			spans[len(spans)-1].end++
		} else {
			spans = append(spans, span{i, i + 1})
		}
	}
	return spans
}

// ordinary returns the read of a span of ordinary streams, with the options of a.
func (m *mixedRead) ordinary(s span, a command.Read) (x *xread, failed []byte) {
	a.Keys, a.IDs = m.Keys[s.first:s.end], m.IDs[s.first:s.end]
	x = &xread{Read: a, r: m.r, q: m.q, cmd: m.cmd, name: m.name}
	if refusal := x.place(); refusal != "" {
		return nil, errorReply(refusal)
	}
	return x, nil
}

// check refuses wrong IDs. As in Redis, it also finds each missing group before any entry is delivered.
func (m *mixedRead) check(spans []span) (failed []byte) {
	streams := 0
	for _, l := range m.layouts {
		if streams++; l != nil {
			streams += l.Len() - 1
		}
	}
	if streams > command.MaxReadKeys {
		return errorReply(textManyKeys(command.MaxReadKeys))
	}
	if !m.Grouped {
		if _, refusal := m.badID(); refusal != nil {
			return encode(*refusal, m.q.proto)
		}
		return nil
	}
	for _, s := range spans {
		if failed := m.checkGroup(s, len(spans) == 1); failed != nil {
			return failed
		}
	}
	return nil
}

// checkGroup is check for one span of an XREADGROUP. A span that is alone finds a missing group when it is read.
func (m *mixedRead) checkGroup(s span, alone bool) (failed []byte) {
	if m.layouts[s.first] == nil {
		x, failed := m.ordinary(s, m.Read)
		if failed != nil || alone {
			return failed
		}
		return x.checkGroups(m.end)
	}
	refusal := stream.ReadIDRefusal(m.IDs[s.first], true)
	if !alone || refusal != nil {
		d, failed := m.newDelivery(s.first, m.Read)
		if failed == nil {
			failed = d.checkGroup()
		}
		if failed != nil || refusal == nil {
			return failed
		}
		return encode(*refusal, m.q.proto)
	}
	return nil
}

// readSpans reads the spans in their order, each with the rest of the caps. The reply may be a redirect.
func (m *mixedRead) readSpans() []byte {
	spans := m.spans()
	if !m.waited {
		if failed := m.check(spans); failed != nil {
			return failed
		}
	}
	if len(spans) == 1 {
		return m.readSpan(spans[0], m.Read)
	}
	var found readSum
	var failed []byte
	claims, reviews := m.Claims, m.reviews()
	for _, s := range spans {
		a, ok := m.After(found.entries, found.size)
		if !ok || len(found.pairs) > maxInTurn {
			break
		}
		a.Claims = claims
		claims = claims && !slices.ContainsFunc(m.IDs[s.first:s.end], func(id []byte) bool { return !isNew(id) })
		switch reply := m.readSpan(s, a); {
		case len(reply) == 0, bytes.HasPrefix(reply, []byte("-INDOUBT")):
			return reply
		case reply[0] != '-':
			if err := found.add(reply, m.Capped() || reviews); err != nil {
				return errorReply(textInternal)
			}
		case !m.Grouped, reviews && found.entries == 0:
			return reply
		case failed == nil: // entries of the other streams must reach the client all the same
			failed = reply
		}
	}
	switch {
	case found.streams > 0:
		return append(appendStreams(make([]byte, 0, len(found.pairs)+16), found.streams, m.q.proto), found.pairs...)
	case failed != nil:
		return failed
	}
	return encode(resp.NullArray(), m.q.proto)
}

// readSum collects the replies of spans.
type readSum struct {
	pairs         []byte // encoded names with their entries
	streams       int
	entries, size int64 // as MAXCOUNT and MAXSIZE count them; only if add is told to count
}

func (s *readSum) add(reply []byte, count bool) error {
	if isNull(reply) {
		return nil
	}
	n, pairs, err := openArray(reply)
	s.pairs, s.streams = append(s.pairs, pairs...), s.streams+n
	if err != nil || !count {
		return err
	}
	v, _, err := resp.ParseValue(reply)
	entries, size := stream.ReadTaken(v)
	s.entries, s.size = s.entries+entries, s.size+size
	return err
}

// readSpan returns the reply to a read of one span with the options of a.
func (m *mixedRead) readSpan(s span, a command.Read) []byte {
	i := s.first
	switch {
	case m.layouts[i] == nil:
		return m.readOrdinary(s, a)
	case !m.Grouped:
		found, err := merged.Read(m.request(i), &a, m.IDs[i])
		switch m.held[i] = found.Held; {
		case err != nil:
			return m.failed(err)
		case found.N > 0:
			return oneStream(m.Keys[i], found.N, m.q.proto, found.Entries)
		}
		m.IDs[i] = found.After.Append(nil)
		return encode(resp.NullArray(), m.q.proto)
	case !isNew(m.IDs[i]):
		n, entries, err := merged.History(m.request(i), &a, m.IDs[i])
		if err != nil {
			return m.failed(err)
		}
		return oneStream(m.Keys[i], n, m.q.proto, entries)
	}
	if d := m.ahead; d != nil {
		m.ahead = nil
		return d.run()
	}
	d, failed := m.newDelivery(i, a)
	if failed != nil {
		return failed
	}
	return d.run()
}

func (m *mixedRead) readOrdinary(s span, a command.Read) []byte {
	x, failed := m.ordinary(s, a)
	switch {
	case failed != nil:
		return failed
	case x.reviews():
		return x.review()
	case x.Blocks:
		if failed := x.pin(m.end); failed != nil {
			return failed
		}
		copy(m.IDs[s.first:], x.IDs)
	}
	return x.readAll(m.end, m.waited)
}

func (m *mixedRead) request(key int) *merged.Request {
	return &merged.Request{Cluster: rounds{m.q, m.end}, Layout: m.layouts[key], Proto: m.q.proto, MaxReplyBytes: m.r.outputHard()}
}

// failed returns the reply for an error of package merged.
func (m *mixedRead) failed(err error) []byte {
	if m.Grouped && errors.Is(err, call.ErrInDoubt) {
		return failedRound(call.Write, err)
	}
	return failedRound(call.Read, err)
}

// appendStreams begins the reply to a read that has found n streams.
func appendStreams(b []byte, n int, proto uint8) []byte {
	at := len(b)
	if b = resp.AppendArrayLen(b, n); proto == 3 {
		b[at] = '%'
	}
	return b
}

// oneStream returns the reply to a read that has found n entries of one stream. They are encoded in pieces.
func oneStream(name []byte, n int, proto uint8, pieces ...[]byte) []byte {
	b := appendStreams(make([]byte, 0, 48+len(name)+words(pieces)), 1, proto)
	if proto != 3 {
		b = resp.AppendArrayLen(b, 2)
	}
	b = resp.AppendArrayLen(resp.AppendValue(b, resp.Bulk(name), int(proto)), n)
	for _, piece := range pieces {
		b = append(b, piece...)
	}
	return b
}
