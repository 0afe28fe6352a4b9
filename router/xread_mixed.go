package router

import (
	"bytes"
	"errors"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/router/internal/merged"
	"millrace/stream/protocol"
)

// A mixedRead is an XREAD or XREADGROUP of which some names may be partitioned streams. It runs in the writer, and
// reads one span of names after another. It does not block; blockedRead calls it again and again.
type mixedRead struct {
	*xread                      // its parts are not used
	layouts []*partition.Layout // for each key; nil: ordinary
	end     int64               // of the BLOCK time, or forever

	ahead  *delivery // see sendAhead
	owed   *span     // is read first, because an earlier reply has left out its last delivery
	pass   readPass
	waited bool   // the keys and groups were found in order before
	held   []bool // for each key: a mirror's copy has entries that it cannot show yet

	// While hurries is set, a delivery does not wait for entries that are withheld, because other streams may have some. It sets withheld.
	hurries, withheld bool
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
	x.divide()
	return &mixedRead{xread: x, layouts: make([]*partition.Layout, len(x.Keys)), held: make([]bool, len(x.Keys)), end: forever}
}

// read reads once from all streams. If a layout or the map of shards has changed, it begins again.
func (m *mixedRead) read() ([]byte, error) {
	until := m.r.now() + int64(m.r.lim.Patience)
	for tries := 0; ; tries++ {
		reply, err := m.readIsolated()
		redirect := redirectIn(err)
		switch {
		case redirect == nil && !errors.Is(err, call.ErrMoved):
			return reply, err
		case m.r.now() >= min(until, m.q.graced(m.end)):
			return nil, call.ErrTimeout
		case tries > 0 && !m.q.c.pipe.sleep(dispatch.Backoff(tries), nil):
			return nil, errGone
		}
		if redirect != nil {
			if err := m.relearn(redirect.Layout.Name); err != nil {
				return nil, err
			}
		}
		m.pass.ready = shardOfKey{}
		m.q.c.pipe.locked(func() { delete(m.q.c.pipe.buffers, m.q) }) // the pages of earlier tries must not pile up
	}
}

func (m *mixedRead) relearn(name []byte) error {
	l, err := m.q.relearn(name, m.end)
	for i, key := range m.Keys {
		if err == nil && bytes.Equal(key, name) {
			m.layouts[i] = l
		}
	}
	return err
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
func (m *mixedRead) ordinary(s span, a command.Read) (*xread, error) {
	a.Keys, a.IDs = m.Keys[s.first:s.end], m.IDs[s.first:s.end]
	x := &xread{Read: a, r: m.r, q: m.q, cmd: m.cmd, name: m.name, room: m.room, mustCheck: m.mustCheck}
	return x, x.place()
}

// check refuses wrong IDs. As in Redis, it also finds each missing group before any entry is delivered.
func (m *mixedRead) check(spans []span) error {
	streams := 0
	for _, l := range m.layouts {
		if streams++; l != nil {
			streams += l.Holders() - 1
		}
	}
	if streams > command.MaxReadKeys {
		return errManyKeys(command.MaxReadKeys)
	}
	if !m.Grouped {
		_, err := m.badID()
		return err
	}
	for _, s := range spans {
		if err := m.checkGroup(s, len(spans) == 1); err != nil {
			return err
		}
	}
	return nil
}

// checkGroup is check for one span of an XREADGROUP. A span that is alone finds a missing group when it is read.
func (m *mixedRead) checkGroup(s span, alone bool) error {
	if m.layouts[s.first] == nil {
		x, err := m.ordinary(s, m.Read)
		if err != nil || alone {
			return err
		}
		_, err = x.checkGroups(m.end)
		if m.seeksOwed(s) && x.owingPart() >= 0 {
			m.owed = &s
		}
		return err
	}
	refusal := protocol.ReadIDRefusal(m.IDs[s.first], true)
	if !alone || refusal != nil {
		d, err := m.newDelivery(s.first, m.Read)
		if err == nil {
			err = d.check(m.seeksOwed(s))
		}
		if err != nil || refusal == nil {
			return err
		}
		return fanout.Refusal(refusal.Str)
	}
	return nil
}

// readSpans reads the spans one after another. The error may be a redirect.
func (m *mixedRead) readSpans() ([]byte, error) {
	spans := m.spans()
	m.owed = nil
	if !m.waited {
		if err := m.check(spans); err != nil {
			return nil, err
		}
	}
	if len(spans) == 1 {
		return m.readSpan(spans[0], m.Read)
	}
	m.hurries, m.withheld = true, false
	reply, err := m.readEachSpan(spans)
	if m.hurries = false; err == nil && m.withheld && encoded.IsNull(reply) {
		return m.readEachSpan(spans)
	}
	return reply, err
}

// readEachSpan is readSpans for several spans that were checked.
func (m *mixedRead) readEachSpan(spans []span) ([]byte, error) {
	var first error
	pairs, found := make([][]byte, len(spans)), 0 // the encoded names and entries of each span, and the number of names
	firstHistory := slices.IndexFunc(m.IDs, func(id []byte) bool { return !isNew(id) })
	turns, reviews := m.newTurns(len(spans), m.end), m.reviews()
	if m.owed != nil {
		turns.beginWith(slices.Index(spans, *m.owed))
	}
	defer func() { m.room = turns.whole }()
	for i, a := range turns.all {
		s := spans[i]
		m.room = turns.room()
		if firstHistory >= 0 && firstHistory < s.first { // as in Redis
			a.Claims = false
		}
		reply, err := m.readSpan(s, a)
		m.noteFailure(err)
		switch {
		case err == nil && encoded.IsNull(reply):
		case err == nil:
			n, rest, err := encoded.OpenArray(reply)
			if err != nil || turns.add(reply, m.layouts[s.first]) != nil {
				return nil, fanout.ErrShape
			}
			pairs[i] = rest
			found += n
		case errors.Is(err, errGone), errors.Is(err, call.ErrInDoubt), !m.Grouped, reviews && turns.entries == 0:
			return nil, err
		case first == nil: // entries of the other streams must reach the client all the same
			first = err
		}
	}
	switch {
	case found > 0:
		return m.q.concat(appendStreams(nil, found, m.q.proto), pairs), nil
	case first != nil:
		return nil, first
	}
	return m.null(), nil
}

// readSpan returns the reply to a read of one span with the options of a.
func (m *mixedRead) readSpan(s span, a command.Read) ([]byte, error) {
	i := s.first
	switch {
	case m.layouts[i] == nil:
		return m.readOrdinary(s, a)
	case !m.Grouped:
		found, err := merged.Read(m.request(i), &a, m.IDs[i])
		switch m.held[i] = found.Held; {
		case err != nil:
			return nil, m.errorOf(err)
		case len(found.Entries) > 0:
			return m.q.concat(oneStream(m.Keys[i], len(found.Entries), m.q.proto), found.Entries), nil
		}
		m.IDs[i] = found.After.Append(nil)
		return m.null(), nil
	case !isNew(m.IDs[i]):
		n, entries, err := merged.History(m.request(i), &a, m.IDs[i])
		if errors.Is(err, merged.ErrOnlyAlone) {
			return m.null(), nil
		}
		if err != nil {
			return nil, m.errorOf(err)
		}
		return oneStream(m.Keys[i], n, m.q.proto, entries), nil
	}
	if d := m.ahead; d != nil {
		m.ahead = nil
		return d.run()
	}
	d, err := m.newDelivery(i, a)
	if err != nil {
		return nil, err
	}
	return d.run()
}

func (m *mixedRead) readOrdinary(s span, a command.Read) ([]byte, error) {
	x, err := m.ordinary(s, a)
	switch {
	case err != nil:
		return nil, err
	case x.reviews():
		return x.review()
	case x.Blocks:
		if err := x.pin(m.end); err != nil {
			return nil, err
		}
		copy(m.IDs[s.first:], x.IDs)
	}
	return x.readAll(m.end, m.waited)
}

func (m *mixedRead) request(key int) *merged.Request {
	return &merged.Request{Cluster: requestCluster{m.q, m.end}, Layout: m.layouts[key], Proto: m.q.proto, MaxReplyBytes: 2 * m.room}
}

// errorOf returns what an error of package merged means for the read.
func (m *mixedRead) errorOf(err error) error {
	if m.Grouped && errors.Is(err, call.ErrInDoubt) {
		return errorOf(call.Write, err)
	}
	return errorOf(call.Read, err)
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
