package trail

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"millrace/router/audit"
	"millrace/router/internal/encoded"
)

// A Trail keeps the commands of one connection that have their first line in the audit log, and writes the second
// line of each once its result is known. It holds no more commands than the pipeline and the transaction do.
//
// R identifies a request. Reader and writer both use the trail. All methods do nothing on a nil trail.
type Trail[R comparable] struct {
	write func(audit.Line) bool

	mu     sync.Mutex // nothing else is locked, and nothing is written, while it is held
	opened uint64     // requests so far
	open   map[R]*openRequest
	queued []openCommand // of the open MULTI
}

// openCommand is a command that lacks its second line.
type openCommand struct {
	line  audit.Line
	place int // in its transaction
	kind  Kind
}

// openRequest has the commands whose results the reply to one request tells.
type openRequest struct {
	number uint64              // in the order of the requests
	own    *openCommand        // nil for an EXEC that has no line itself
	queued map[int]openCommand // of an EXEC, by place
}

// New returns a trail that writes its lines with write.
func New[R comparable](write func(audit.Line) bool) *Trail[R] {
	return &Trail[R]{write: write, open: make(map[R]*openRequest)}
}

// A Kind says how the reply to a command tells its result.
type Kind uint8

// The kinds of commands.
const (
	Ordinary Kind = iota
	Script        // it keeps its earlier writes after an error
	Shutdown      // it answers only if it fails
)

// Begin notes the first line about q, which is not in the pipeline yet.
func (t *Trail[R]) Begin(q R, kind Kind, line audit.Line) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.opened++
	t.open[q] = &openRequest{number: t.opened, own: &openCommand{line: line, kind: kind}}
}

// take removes the commands of q, and returns them or nil.
func (t *Trail[R]) take(q R) *openRequest {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.open[q]
	delete(t.open, q)
	return r
}

// Replace notes that fresh answers in place of q.
func (t *Trail[R]) Replace(q, fresh R) {
	if r := t.take(q); r != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.open[fresh] = r
	}
}

// Enqueue notes that the command of q has a place in the transaction, so that the reply to q is not its result.
func (t *Trail[R]) Enqueue(q R, place int) {
	if r := t.take(q); r != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.own.place = place
		t.queued = append(t.queued, *r.own)
	}
}

// takeQueued removes the commands of the transaction, and returns them.
func (t *Trail[R]) takeQueued() []openCommand {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	queued := t.queued
	t.queued = nil
	return queued
}

// Discard ends the commands of a transaction that will never run.
func (t *Trail[R]) Discard() {
	for _, c := range t.takeQueued() {
		t.end(c, audit.Discarded, "")
	}
}

// Exec hands the commands of the transaction to q, which is its EXEC.
func (t *Trail[R]) Exec(q R) {
	queued := t.takeQueued()
	if len(queued) == 0 {
		return
	}
	r := cmp.Or(t.take(q), &openRequest{})
	r.queued = make(map[int]openCommand, len(queued))
	for _, c := range queued {
		r.queued[c.place] = c
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.opened++
	r.number, t.open[q] = t.opened, r
}

// RanLocally ends a command of the EXEC q that the router has answered by itself. A CONFIG SET, for example, stays done
// even if the shard then refuses the transaction. reply is nil for a command that is left to a shard.
func (t *Trail[R]) RanLocally(q R, place int, reply []byte) {
	if t == nil || reply == nil {
		return
	}
	t.mu.Lock()
	r := cmp.Or(t.open[q], &openRequest{})
	c, ok := r.queued[place]
	delete(r.queued, place)
	t.mu.Unlock()
	if ok {
		t.endWith(c, reply)
	}
}

// Answered ends the commands of q. reply is empty if the client gets none. dropped says that q was given up before it ran.
func (t *Trail[R]) Answered(q R, reply []byte, dropped bool) {
	r := t.take(q)
	if r == nil {
		return
	}
	t.endQueued(r.commands(), reply)
	switch turnedAway := dropped && len(reply) == 0; {
	case r.own == nil:
	case turnedAway:
		t.end(*r.own, audit.Failed, "")
	default:
		t.endWith(*r.own, reply)
	}
}

// commands returns the queued commands in their order.
func (r *openRequest) commands() []openCommand {
	return slices.SortedFunc(maps.Values(r.queued), func(a, b openCommand) int { return cmp.Compare(a.place, b.place) })
}

// endQueued ends commands of a transaction by the reply to its EXEC.
func (t *Trail[R]) endQueued(queued []openCommand, reply []byte) {
	if len(queued) == 0 {
		return
	}
	whole, code := resultOf(reply)
	watchedKeyChanged := encoded.IsNull(reply)
	replies, _ := encoded.Elements(reply) // none unless the transaction has run
	for _, c := range queued {
		switch {
		case c.place < len(replies):
			t.endWith(c, replies[c.place])
		case watchedKeyChanged, whole == audit.Failed:
			t.end(c, audit.Discarded, code)
		default:
			t.end(c, audit.Unknown, code)
		}
	}
}

// Close ends all commands of a connection whose reader and writer have ended. last returns the arguments of answered for a request.
func (t *Trail[R]) Close(last func(R) (reply []byte, dropped bool)) {
	if t == nil {
		return
	}
	inOrder := func(a, b R) int { return cmp.Compare(t.open[a].number, t.open[b].number) }
	for _, q := range slices.SortedFunc(maps.Keys(t.open), inOrder) {
		reply, dropped := last(q)
		t.Answered(q, reply, dropped)
	}
	t.Discard()
}

// endWith ends a command by its reply.
func (t *Trail[R]) endWith(c openCommand, reply []byte) {
	result, code := resultOf(reply)
	switch {
	case c.kind == Shutdown && len(reply) == 0:
		result = audit.Done
	case c.kind == Script && result != audit.Done: // a script keeps its earlier writes, and its error may be data
		result, code = audit.Unknown, ""
	}
	t.end(c, result, code)
}

func (t *Trail[R]) end(c openCommand, result audit.Result, errorCode string) {
	c.line.Result, c.line.ErrorCode = result, errorCode
	t.write(c.line) // it logs a failure, and the command cannot be taken back
}

// resultOf returns what an encoded reply says of its command, and the first word of an error.
func resultOf(reply []byte) (result audit.Result, errorCode string) {
	refusal, isError := encoded.RefusalHead(reply)
	switch {
	case len(reply) == 0:
		return audit.Unknown, ""
	case !isError:
		return audit.Done, ""
	case refusal.Code() == "INDOUBT":
		return audit.Unknown, refusal.Code()
	}
	return audit.Failed, refusal.Code()
}
