package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"millrace/internal/bench/wire"
	"millrace/resp"
)

const (
	eventClients   = 50
	aggregateCount = 100_000
	// categoryName is the stream that has all events. In JetStream it is the only stream, and each aggregate is a subject of it.
	categoryName = "bench-events"
)

// aggregate is the history of one thing, as its only writer knows it.
type aggregate struct {
	name   string // a key of Millrace, or a subject of NATS
	last   string // the ID or the sequence number of its last event; empty before the first
	events int64  // the number of its acknowledged events
}

// eventConn appends events on one connection.
type eventConn struct {
	// add appends an event under the condition that a.last is still the last one, and returns the new last one.
	add   func(a *aggregate, value []byte) (string, error)
	close func()
}

// eventStores has the aggregates of each system.
type eventStores map[*system][]aggregate

// eventsLoad returns the load of the row events. No two clients share an aggregate, so a lost condition fails the turn.
func eventsLoad() load {
	stores := eventStores{}
	return load{stores.setup, stores.turn}
}

// setup gives each aggregate its first event.
func (stores eventStores) setup(ctx context.Context, _ *bench, s *system) error {
	if s.js != nil {
		if _, err := s.js.create(ctx, categoryName, categoryName+".*", uncapped); err != nil {
			return err
		}
	}
	stores[s] = make([]aggregate, aggregateCount)
	for i := range stores[s] {
		stores[s][i].name = categoryName + "." + strconv.Itoa(i)
	}
	lanes, err := eventLanes(ctx, s, stores[s])
	if err != nil {
		return err
	}
	defer closeLanes(lanes)
	return parallel(len(lanes), func(i int) error {
		for range aggregateCount / eventClients {
			if _, err := lanes[i].step(); err != nil {
				return err
			}
		}
		return nil
	})
}

// turn measures appends, and then checks that the category has as many events as were acknowledged.
func (stores eventStores) turn(ctx context.Context, b *bench, s *system) (sample, error) {
	lanes, err := eventLanes(ctx, s, stores[s])
	if err != nil {
		return sample{}, err
	}
	defer closeLanes(lanes)
	got, err := drive(ctx, s.pids, lanes, b.duration)
	if err != nil {
		return sample{}, err
	}
	var acknowledged int64
	for _, a := range stores[s] {
		acknowledged += a.events
	}
	stored, err := categoryLength(ctx, s)
	if err == nil && stored != acknowledged {
		err = fmt.Errorf("%d events were acknowledged, but the category has %d", acknowledged, stored)
	}
	return got, err
}

func categoryLength(ctx context.Context, s *system) (int64, error) {
	if s.js != nil {
		var info streamInfo
		err := s.js.ask(ctx, "STREAM.INFO."+categoryName, nil, &info)
		return info.State.Messages, err
	}
	length, err := s.ask(ctx, "XLEN", categoryName)
	return length.Int, err
}

// eventLanes divides the aggregates among the clients, each of which goes through its own in a random order. The aggregates
// are sorted by their leaders first, so that a client can connect to the leader of its share.
func eventLanes(ctx context.Context, s *system, all []aggregate) ([]lane, error) {
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(a, b aggregate) int { return cmp.Compare(s.leaders.Of(a.name), s.leaders.Of(b.name)) })
	dial := dialEvents
	if s.js != nil {
		dial = dialNATSEvents
	}
	shares := slices.Collect(slices.Chunk(all, aggregateCount/eventClients))
	return openLanes(len(shares), func(i int) (lane, error) {
		own := shares[i]
		c, err := dial(ctx, s, own[0].name)
		if err != nil {
			return lane{}, err
		}
		values, value, next := wire.NewNoise(), make([]byte, valueBytes), 0
		return lane{close: c.close, step: func() (int, error) {
			a := &own[next%len(own)]
			next++
			values.Fill(value)
			last, err := c.add(a, value)
			if err != nil {
				return 0, fmt.Errorf("append to %s: %w", a.name, err)
			}
			a.last = last
			a.events++
			return 1, nil
		}}, nil
	})
}

// dialEvents connects to the leader of an aggregate. The category gets the whole event, so that its readers need no other stream.
func dialEvents(ctx context.Context, s *system, first string) (eventConn, error) {
	c, err := s.dial(ctx, s.home(first))
	if err != nil {
		return eventConn{}, err
	}
	var batch []byte
	return eventConn{close: c.Close, add: func(a *aggregate, value []byte) (string, error) {
		batch = wire.Request(batch[:0], "MULTI")
		batch = wire.Request(batch, "XADD", a.name, "IFLAST", cmp.Or(a.last, "0-0"), "*", "v", string(value))
		batch = wire.Request(batch, "XADD", categoryName, "*", keyField, a.name, "v", string(value))
		batch = wire.Request(batch, "EXEC")
		if err := c.Send(batch); err != nil {
			return "", err
		}
		for range 3 { // EXEC fails if one of these is an error
			if _, err := c.Reply(false); err != nil {
				return "", err
			}
		}
		reply, err := c.Reply(true)
		if err != nil {
			return "", err
		}
		return appendedID(reply)
	}}, nil
}

// appendedID returns the first of the two IDs in the reply to an EXEC, or an error for any other reply.
func appendedID(reply []byte) (string, error) {
	v, _, err := resp.ParseValue(reply)
	if err != nil || len(v.Elems) != 2 || slices.ContainsFunc(v.Elems, resp.Value.IsErr) {
		return "", fmt.Errorf("EXEC answered %q", reply)
	}
	return string(v.Elems[0].Str), nil
}

// dialNATSEvents connects to the leader of the only stream. A consumer can follow all its subjects, so one message is enough.
func dialNATSEvents(ctx context.Context, s *system, _ string) (eventConn, error) {
	addr, err := s.js.home(ctx, categoryName)
	if err != nil {
		return eventConn{}, err
	}
	c, err := dialNATS(ctx, addr)
	if err != nil {
		return eventConn{}, err
	}
	var header, batch []byte
	return eventConn{close: c.close, add: func(a *aggregate, value []byte) (string, error) {
		header = fmt.Appendf(header[:0], "NATS/1.0\r\nNats-Expected-Last-Subject-Sequence: %s\r\n\r\n", cmp.Or(a.last, "0"))
		batch = fmt.Appendf(batch[:0], "HPUB %s %s %d %d\r\n%s%s\r\n", a.name, c.inbox, len(header), len(header)+len(value), header, value)
		if err := c.send(batch); err != nil {
			return "", err
		}
		m, err := c.next()
		if err != nil {
			return "", err
		}
		return appendedSequence(m.body)
	}}, nil
}

// appendedSequence returns the sequence number in JetStream's confirmation of an event, or an error for any other reply.
func appendedSequence(reply []byte) (string, error) {
	rest, ok := bytes.CutPrefix(reply, []byte(`{"stream":"`+categoryName+`","seq":`))
	if !ok {
		return "", fmt.Errorf("the server answered %q", reply)
	}
	return string(bytes.TrimSuffix(rest, []byte("}"))), nil
}
