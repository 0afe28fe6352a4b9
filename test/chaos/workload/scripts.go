package workload

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"millrace/test/chaos/client"
)

// Each shard has a bank: two sorted sets that hold bankTokens tokens together, and a hash that counts the moves of each client.
const (
	bankTokens  = 20
	scriptEvery = 25 * time.Millisecond
	// overspendEvery is how many calls of a client come to one that exceeds its budget.
	overspendEvery = 40

	// scriptOpen fills a bank, unless an earlier try has done it.
	scriptOpen = `if redis.call('hsetnx', KEYS[3], 'open', 1) == 1 then
		for token = 1, tonumber(ARGV[1]) do redis.call('zadd', KEYS[1], token, token) end
	end`

	// scriptMove moves a token that each replica draws by itself. It answers the moves of the client, and the tokens that it sees.
	// With a second argument it exceeds its budget while the token is in neither set.
	scriptMove = `local from, to = KEYS[1], KEYS[2]
	if redis.call('zcard', from) < math.random(redis.call('zcard', from) + redis.call('zcard', to) + 1) then from, to = to, from end
	local moves = redis.call('hincrby', KEYS[3], ARGV[1], 1)
	local token = redis.call('zpopmin', from)[1]
	if ARGV[2] then pcall(string.rep, 'x', 2^29) end
	if token then redis.call('zadd', to, redis.call('time')[2], token) end
	return {moves, redis.call('zcard', from) + redis.call('zcard', to)}`
)

// scriptLoad has the clients of an era that run scripts.
type scriptLoad struct {
	// overspends is false in an era whose logs are replayed. A call that spends a whole budget ends its record, and the
	// calls behind it stand in the log a second time. The replay cannot tell, because it runs only the recorded clients' calls.
	overspends bool

	era     *Era
	sha     string // of scriptMove
	tellers []*teller
	moved   atomic.Int64 // acknowledged moves
}

// A teller is the client of one bank.
type teller struct {
	keys   []string
	ledger ledger
}

// A ledger bounds the count of a client's moves by the outcomes of its calls.
type ledger struct {
	seen int64 // the count in the last reply
	most int64 // calls that were acknowledged, or have an unknown outcome
}

// check returns the fault of a bank that counts so many moves and tokens, or "". fresh is 1 if the observing call has moved too.
func (l *ledger) check(moves, tokens, fresh int64) string {
	least := l.seen + fresh
	l.seen, l.most = moves, l.most+fresh
	switch {
	case tokens != bankTokens:
		return fmt.Sprintf("has %d tokens instead of %d", tokens, bankTokens)
	case moves < least:
		return fmt.Sprintf("counts %d moves, but %d were acknowledged", moves, least)
	case moves > l.most:
		return fmt.Sprintf("counts %d moves, but only %d can have run", moves, l.most)
	}
	return ""
}

func (e *Era) newScriptLoad(ctx context.Context, overspends bool) (*scriptLoad, error) {
	s := e.env.session(5, e.number)
	defer s.drop()
	loaded, err := e.ask(ctx, s, "SCRIPT", "LOAD", scriptMove)
	l := &scriptLoad{era: e, sha: loaded.text(), overspends: overspends}
	for i := 0; i < len(e.env.Slots) && err == nil; i++ {
		tag := "{" + e.env.name(fmt.Sprintf("bank-%d-%d", e.number, i), e.env.Slots[i]) + "}"
		t := &teller{keys: []string{tag + "a", tag + "b", tag + "moves"}}
		l.tellers = append(l.tellers, t)
		_, err = e.ask(ctx, s, t.call("EVAL", scriptOpen, strconv.Itoa(bankTokens))...)
	}
	return l, err
}

// call returns the words of a command that runs a script on the teller's bank.
func (t *teller) call(name, script string, args ...string) []string {
	return append(append([]string{name, script, "3"}, t.keys...), args...)
}

func (l *scriptLoad) run(writer func(func(context.Context, uint64))) {
	for i, t := range l.tellers {
		writer(func(ctx context.Context, id uint64) { l.move(ctx, l.era.env.session(id, i), t) })
	}
}

// move runs scriptMove until ctx ends. It never loads the script again, because the shard must keep it.
func (l *scriptLoad) move(ctx context.Context, s *session, t *teller) {
	defer s.drop()
	for c := s.get(ctx); c != nil; c = s.get(ctx) {
		words := t.call("EVALSHA", l.sha, "teller")
		overspends := l.overspends && s.rng.IntN(overspendEvery) == 0
		if overspends {
			words = append(words, "overspend")
		}
		r, outcome, _ := s.do(c, words...)
		fault := ""
		switch {
		case outcome != client.Replied:
			if outcome == client.Unknown && !overspends {
				t.ledger.most++
			}
			s.fail(ctx)
		case overspends != r.isError() || overspends && !strings.HasPrefix(r.text(), "OVERBUDGET"):
			fault = fmt.Sprintf("answers %v", r.v)
		case !overspends:
			fault = t.ledger.check(r.at(0).int(), r.at(1).int(), 1)
			l.moved.Add(1)
		}
		if fault != "" {
			s.env.Book.Add("E1", "the bank %s %s", t.keys[2], fault)
		}
		sleep(ctx, scriptEvery)
	}
}

// finish checks the banks at rest, and deletes them.
func (l *scriptLoad) finish() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainPatience)
	defer cancel()
	e := l.era
	s := e.env.session(5, 0)
	defer s.drop()
	for _, t := range l.tellers {
		// One call reads all, because a move with an unknown outcome can still arrive.
		r, err := e.ask(ctx, s, t.call("EVAL_RO", `return {tonumber(redis.call('hget', KEYS[3], 'teller') or 0), redis.call('zcard', KEYS[1]) + redis.call('zcard', KEYS[2])}`)...)
		if err != nil {
			return err
		}
		if fault := t.ledger.check(r.at(0).int(), r.at(1).int(), 0); fault != "" {
			e.env.Book.Add("E1", "at rest, the bank %s %s", t.keys[2], fault)
		}
		if _, err := e.ask(ctx, s, append([]string{"DEL"}, t.keys...)...); err != nil {
			return err
		}
	}
	return nil
}

// ScriptMoves returns the number of scripts whose moves were acknowledged.
func (e *Era) ScriptMoves() int64 {
	if e.scripts == nil {
		return 0
	}
	return e.scripts.moved.Load()
}
