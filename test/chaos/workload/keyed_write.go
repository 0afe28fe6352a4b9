package workload

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"millrace/test/chaos/check"
	"millrace/test/chaos/client"
	"millrace/test/chaos/keyed"
)

const (
	// Each producer has keysEach keys of its own, and sends a pipeline of produceDepth XADDs every produceEvery.
	keysEach     = 32
	produceDepth = 6
	produceEvery = 100 * time.Millisecond
	// tokensEach is the number of tokens after which a producer takes a new name. It is below idmpTokens, so that no token is forgotten.
	tokensEach    = 5000
	transferEvery = 80 * time.Millisecond
	// transferTimeout outlasts the five seconds for which a router repeats a command. Otherwise few transactions would end as not done.
	transferTimeout = 8 * time.Second
)

// keyedAdd returns the XADD of a write, with options before the ID.
func keyedAdd(w *keyed.Write, options ...string) []string {
	return slices.Concat([]string{"XADD", w.Stream.Name}, options, []string{"*", keyField, w.Key, "p", w.Payload()})
}

// keyedAdded records the reply of an XADD, and reports whether it is an ID. ahead is that of keyed.Write.Acked.
func (s *session) keyedAdded(w *keyed.Write, r reply, ahead *keyed.Write) bool {
	id, ok := check.ParseID(r.text())
	if ok {
		w.Acked(id, ahead)
	} else {
		s.env.Book.Add("reply", "%s: XADD returned %v", w.Stream.Name, r.v)
	}
	return ok
}

// offer is an XADD with an idempotency token.
type offer struct {
	*keyed.Write
	words    []string
	repeated bool
	inDoubt  bool // an attempt had an unknown outcome
}

// produce pipelines XADDs with tokens, two in a row for each key. It repeats each one on any node until there is a reply.
func (k *keyedLoad) produce(ctx context.Context, id uint64, st *keyed.Stream, name string) {
	s := k.env.session(id, int(id))
	defer s.drop()
	var open []offer
	var key string
	for n := 0; ; {
		c := s.get(ctx)
		if c == nil {
			break
		}
		for ; len(open) < produceDepth; n++ {
			if n%2 == 0 {
				key = fmt.Sprintf("%s-%d", name, s.rng.IntN(keysEach))
			}
			w := st.Begin(key)
			open = append(open, offer{Write: w, words: keyedAdd(w, "IDMP", fmt.Sprintf("%s-%d", name, n/tokensEach), strconv.Itoa(n))})
		}
		if open = k.offer(s, c, open); len(open) > 0 {
			s.fail(ctx)
		}
		sleep(ctx, time.Duration(s.rng.Int64N(int64(2*produceEvery))))
	}
	for _, o := range open {
		if !o.inDoubt {
			o.Refused()
		}
	}
}

// offer sends offers in one pipeline, and returns those without a reply.
func (k *keyedLoad) offer(s *session, c *client.Conn, offers []offer) (open []offer) {
	var commands [][]string
	for _, o := range offers {
		commands = append(commands, o.words)
	}
	sent := time.Now()
	_ = c.Send(commands...) // Receive returns the error
	ahead := map[string]*keyed.Write{}
	for _, o := range offers {
		v, outcome, _ := c.Receive()
		s.count(outcome, time.Since(sent), one(outcome))
		switch {
		case outcome != client.Replied:
			o.repeated, o.inDoubt = true, o.inDoubt || outcome == client.Unknown
			open = append(open, o)
		case o.repeated:
			if s.keyedAdded(o.Write, reply{v}, nil) && o.inDoubt {
				k.verdicts.Keyed.Add(keyed.SawRepeat, 1)
			}
		case s.keyedAdded(o.Write, reply{v}, ahead[o.Key]):
			ahead[o.Key] = o.Write
		}
	}
	return open
}

// transfer adds to two ledgers and to two keys of the partitioned stream in one transaction. The order is random, because the
// first command decides which shard coordinates.
func (k *keyedLoad) transfer(ctx context.Context, id uint64) {
	s := k.env.session(id, int(id))
	s.opt.Reply = transferTimeout
	defer s.drop()
	for c := s.get(ctx); c != nil; c = s.get(ctx) {
		from := s.rng.IntN(len(k.ledgers))
		t := &keyed.Transaction{}
		for _, st := range []*keyed.Stream{k.ledgers[from], k.ledgers[(from+1)%len(k.ledgers)], k.orders, k.orders} {
			t.Writes = append(t.Writes, st.Begin(fmt.Sprint("t-", s.rng.IntN(keysEach))))
		}
		s.rng.Shuffle(len(t.Writes), func(i, j int) { t.Writes[i], t.Writes[j] = t.Writes[j], t.Writes[i] })
		if !k.transact(s, c, t) {
			s.fail(ctx)
		}
		if !k.load.Hurried {
			sleep(ctx, transferEvery)
		}
	}
}

// transact sends a transaction once, with the commands first before its XADDs. It reports whether it was done.
func (k *keyedLoad) transact(s *session, c *client.Conn, t *keyed.Transaction, first ...[]string) bool {
	commands := append([][]string{{"MULTI"}}, first...)
	for _, w := range t.Writes {
		commands = append(commands, keyedAdd(w))
	}
	k.model.Begin(t)
	r, outcome := s.exec(c, append(commands, []string{"EXEC"}))
	switch {
	case outcome == client.Unknown:
		k.verdicts.Keyed.Add(keyed.SawUnknown, 1)
		return false
	case outcome == client.Refused:
		k.verdicts.Keyed.Add(keyed.SawRefused, 1)
		for _, w := range t.Writes {
			w.Refused()
		}
		return false
	case r.len() != len(commands)-1 || len(first) > 0 && r.at(0).isError():
		k.env.Book.Add("reply", "EXEC of %q returned %v", commands, r.v)
		return false
	}
	ahead := map[[2]string]*keyed.Write{}
	for i, w := range t.Writes {
		if at := [2]string{w.Stream.Name, w.Key}; s.keyedAdded(w, r.at(len(first)+i), ahead[at]) {
			ahead[at] = w
		}
	}
	return true
}

// exec sends commands from MULTI to EXEC, and returns the reply and the outcome of the whole.
func (s *session) exec(c *client.Conn, commands [][]string) (r reply, outcome client.Outcome) {
	sent, refused := time.Now(), false
	_ = c.Send(commands...) // Receive returns the error
	for range commands {
		r.v, outcome, _ = c.Receive()
		refused = refused || outcome == client.Refused
	}
	if refused && r.refusedAs("EXECABORT") {
		outcome = client.Refused
	}
	s.count(outcome, time.Since(sent), 0)
	return r, outcome
}
