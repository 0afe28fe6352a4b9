package router

import (
	"errors"
	"slices"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/op"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/fanout"
	"millrace/router/internal/encoded"
	"millrace/stream/protocol"
)

// A last delivery is the only entry that its consumer holds (stream/internal/groups/retry_isolation.go). If a read has pieces on
// several shards, no shard knows all that the consumer holds. So the router sends each piece as unchecked, and that is all while
// no last delivery is near. Otherwise a shard refuses its piece, and the router checks:
//
//  1. It asks all pieces for the consumer's standing.
//  2. If a last delivery is due, it marks the consumer as watched in all of them. They refuse its unchecked reads from then on,
//     through whichever node these come. The marks stay until no last delivery is due or running.
//  3. It reads nothing, one last delivery, or ordinary entries, as the standings allow.
//
// A blocked read of a watched consumer polls, because the XACK that frees it may come on any shard.

// maxWatchPoll bounds the pause between two such polls, which begins at a millisecond and doubles.
const maxWatchPoll = 100 * time.Millisecond

// isUnchecked reports whether err is a shard's refusal of an unchecked piece.
func isUnchecked(err error) bool {
	refusal, ok := errors.AsType[fanout.Refusal](err)
	return ok && refusal.Error() == protocol.TextUnchecked
}

// divide notes that x goes to its shards in pieces.
func (x *xread) divide() {
	if !x.Grouped || x.NoAck || x.Share != command.ShareWhole || x.r.activeLevel() < level.LastDeliveriesAreAlone {
		return
	}
	x.mustCheck = new(bool)
	x.Share = command.ShareUnchecked
	if x.reviews() {
		x.Share = command.ShareOrdinary
	}
}

// noteFailure takes the error of a piece, which the entries of other pieces may hide.
func (x *xread) noteFailure(err error) {
	if isUnchecked(err) {
		*x.mustCheck = true
	}
}

func (x *xread) needsCheck() bool { return x.mustCheck != nil && *x.mustCheck }

// readShards is readAll for a whole read that does not block.
func (x *xread) readShards() ([]byte, error) {
	reply, err := x.placed(func() ([]byte, error) { return x.readAll(forever, false) })
	if isUnchecked(err) {
		x.noteFailure(err)
		return x.mixed().read()
	}
	x.catchUp(forever)
	return reply, err
}

// catchUp does steps 1 and 2 for a read of ordinary streams that has a reply although a piece was refused.
func (x *xread) catchUp(end int64) {
	if x.needsCheck() {
		m := x.mixed()
		m.end = end
		_, _ = m.checkConsumer() // the next read meets a failure again
	}
}

// readIsolated is readSpans with the steps above.
func (m *mixedRead) readIsolated() ([]byte, error) {
	if !m.needsCheck() {
		reply, err := m.readSpans()
		if !isUnchecked(err) {
			if m.needsCheck() {
				_, _ = m.checkConsumer() // the next read meets a failure again
			}
			return reply, err
		}
	}
	s, err := m.checkConsumer()
	if err != nil {
		return nil, err
	}
	if s.all.GetsNothing() {
		return m.null(), nil
	}
	steps := []func() ([]byte, error){m.readOrdinaryEntries}
	if s.all.Has(protocol.LastDue) && s.all.GetsLast() && s.complete {
		at := m.r.groups.turns.Among(2, m.Consumer, m.Group, m.Keys[0]) // they take turns, so that neither starves the other
		switch {
		case s.all.Has(protocol.Yields):
			at = len(steps)
		case s.all.PrefersLast():
			at = 0
		}
		steps = slices.Insert(steps, at, func() ([]byte, error) { return m.readLast(s.due) })
	}
	for _, step := range steps {
		if reply, err := step(); err != nil || !encoded.IsNull(reply) {
			return reply, err
		}
	}
	return m.null(), nil
}

// readOrdinaryEntries is readSpans for a consumer that was checked.
func (m *mixedRead) readOrdinaryEntries() ([]byte, error) {
	m.Share = command.ShareOrdinary
	defer func() { m.Share = command.ShareUnchecked }()
	return m.readSpans()
}

// readLast reads a last delivery from one of some pieces, each of which is one stream or partition. Reads of one consumer begin
// with the same piece, so that its shard sees them all if they come at once.
func (m *mixedRead) readLast(due []readPiece) ([]byte, error) {
	for _, p := range due {
		reply, err := m.q.ask(p.shard, call.Write, m.wordsFor(p, m.name, command.ShareLast), m.end)
		switch l := m.layouts[p.key]; {
		case err != nil:
			return nil, err
		case encoded.IsNull(reply):
		case l == nil:
			return reply, nil
		default:
			n, entries, err := entriesOfStreams(reply)
			return oneStream(l.Name, n, m.q.proto, entries...), err
		}
	}
	return m.null(), nil
}

// readPiece is streams of a read that one call can name.
type readPiece struct {
	shard uint32
	key   int   // the position of the partitioned stream, or of an ordinary one
	at    []int // the partitions, or the positions of the ordinary streams
}

// pieces divides all streams of m.
func (m *mixedRead) pieces() (pieces []readPiece, _ error) {
	ordinary := make(map[uint32]int) // the index of each shard's piece
	for i, l := range m.layouts {
		if l != nil {
			shards, err := fanout.Groups(requestCluster{m.q, m.end}, l)
			if err != nil {
				return nil, err
			}
			for _, g := range shards {
				pieces = append(pieces, readPiece{g.Shard, i, g.Partitions})
			}
			continue
		}
		shard, err := m.r.locate(m.Keys[i])
		if err != nil {
			return nil, err
		}
		p, ok := ordinary[shard]
		if !ok {
			p = len(pieces)
			ordinary[shard] = p
			pieces = append(pieces, readPiece{shard: shard, key: i})
		}
		pieces[p].at = append(pieces[p].at, i)
	}
	return pieces, nil
}

// wordsFor returns the words of m for one piece.
func (m *mixedRead) wordsFor(p readPiece, name string, share command.Share) [][]byte {
	a := m.Read
	a.Blocks = false
	a.Share = share
	if l := m.layouts[p.key]; l != nil {
		return partitionWords(name, a, l, p.at, newEntries)
	}
	return a.Words(name, p.at)
}

// standings is the answers to step 1.
type standings struct {
	all                protocol.Standing
	complete           bool        // every piece has answered
	due                []readPiece // the streams and partitions that have a last delivery
	watched, unwatched []readPiece // the pieces in which some stream has a mark, and those in which some stream has none
}

// checkConsumer does steps 1 and 2. It leaves xread.mustCheck set if the consumer is watched afterwards.
func (m *mixedRead) checkConsumer() (standings, error) {
	m.divide() // the level may have risen during the read
	s, err := m.survey()
	if err != nil {
		return s, err
	}
	*m.mustCheck = s.all.Has(protocol.LastDue | protocol.RunsLast)
	switch {
	case !m.needsCheck() && len(s.watched) > 0:
		_, err = m.askPieces(s.watched, call.Write, m.name, command.ShareUnwatch)
	case m.needsCheck() && len(s.unwatched) > 0:
		if _, err = m.askPieces(s.unwatched, call.Write, m.name, command.ShareWatch); err != nil {
			return s, err
		}
		s, err = m.survey() // an unchecked read may have come before the marks
		s.complete = s.complete && len(s.unwatched) == 0
	}
	return s, err
}

// survey does step 1. A shard that does not answer holds up only last deliveries.
func (m *mixedRead) survey() (s standings, _ error) {
	all, err := m.pieces()
	if err != nil {
		return s, err
	}
	pieces := slices.DeleteFunc(slices.Clone(all), func(p readPiece) bool { return m.r.calls.HasOutage(p.shard) })
	s.complete = len(pieces) == len(all)
	r, err := m.askPieces(pieces, call.Read, op.NameXReady, command.ShareSurvey)
	if err != nil {
		return s, err
	}
	for i, j := range r.all {
		p := pieces[i]
		answers, err := j.array(len(p.at))
		if err != nil {
			s.complete = false
			continue
		}
		marks := 0
		for k, v := range answers {
			one := protocol.Standing(v.Int)
			s.all |= one
			if one.Has(protocol.LastDue) {
				s.due = append(s.due, readPiece{p.shard, p.key, p.at[k : k+1]})
			}
			if one.Has(protocol.Watched) {
				marks++
			}
		}
		if marks > 0 {
			s.watched = append(s.watched, p)
		}
		if marks < len(answers) {
			s.unwatched = append(s.unwatched, p)
		}
	}
	return s, nil
}

// askPieces sends a call that delivers nothing to each piece. It returns only the errors that end the read, or begin it anew.
func (m *mixedRead) askPieces(pieces []readPiece, kind call.Kind, name string, share command.Share) (round, error) {
	if len(pieces) == 0 {
		return nil, nil
	}
	r, err := m.q.do(min(m.end, m.r.now()), newCalls(kind, len(pieces), func(i int) (uint32, [][]byte) {
		return pieces[i].shard, m.wordsFor(pieces[i], name, share)
	})...)
	if r == nil {
		return nil, err
	}
	for _, j := range r.all {
		if err := j.err(); redirectIn(err) != nil || errors.Is(err, call.ErrMoved) {
			return nil, err
		}
	}
	return r, nil
}
