package router

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	"millrace/router/audit"
	"millrace/router/fanout"
)

// A trail keeps the commands of one connection that have their first line in the audit log, and writes the second
// line of each once its result is known. It holds no more commands than the pipeline and the transaction do.
//
// Reader and writer both use it. All methods do nothing on a nil trail.
type trail struct {
	write func(audit.Line) bool

	mu     sync.Mutex // nothing else is locked, and nothing is written, while it is held
	opened uint64     // requests so far
	open   map[*request]*openRequest
	queued []openCommand // of the open MULTI
}

// openCommand is a command that lacks its second line.
type openCommand struct {
	line     audit.Line
	place    int // in its transaction
	script   bool
	shutdown bool
}

// openRequest has the commands whose results the reply to one request tells.
type openRequest struct {
	number uint64              // in the order of the requests
	own    *openCommand        // nil for an EXEC that has no line itself
	queued map[int]openCommand // of an EXEC, by place
}

// newTrail returns nil if there is no audit log.
func newTrail(a *access) *trail {
	if a.auditLog == nil {
		return nil
	}
	return &trail{write: a.auditLine, open: make(map[*request]*openRequest)}
}

// begin notes the first line about q, which is not in the pipeline yet.
func (t *trail) begin(q *request, line audit.Line) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.opened++
	t.open[q] = &openRequest{number: t.opened, own: &openCommand{line: line, script: runsScript(q.cmd), shutdown: q.cmd.Name == "shutdown"}}
}

// take removes the commands of q, and returns them or nil.
func (t *trail) take(q *request) *openRequest {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.open[q]
	delete(t.open, q)
	return r
}

// replace notes that fresh answers in place of q.
func (t *trail) replace(q, fresh *request) {
	if r := t.take(q); r != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.open[fresh] = r
	}
}

// enqueue notes that the command of q has a place in the transaction, so that the reply to q is not its result.
func (t *trail) enqueue(q *request, place int) {
	if r := t.take(q); r != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		r.own.place = place
		t.queued = append(t.queued, *r.own)
	}
}

// takeQueued removes the commands of the transaction, and returns them.
func (t *trail) takeQueued() []openCommand {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	queued := t.queued
	t.queued = nil
	return queued
}

// discard ends the commands of a transaction that will never run.
func (t *trail) discard() {
	for _, c := range t.takeQueued() {
		t.end(c, audit.Discarded, "")
	}
}

// exec hands the commands of the transaction to q, which is its EXEC.
func (t *trail) exec(q *request) {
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

// ranLocally ends a command of the EXEC q that the router has answered by itself. A CONFIG SET, for example, stays done
// even if the shard then refuses the transaction. reply is nil for a command that is left to a shard.
func (t *trail) ranLocally(q *request, place int, reply []byte) {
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

// answered ends the commands of q. reply is empty if the client gets none.
func (t *trail) answered(q *request, reply []byte) {
	r := t.take(q)
	if r == nil {
		return
	}
	t.endQueued(r.commands(), reply)
	switch turnedAway := q.cmd == nil && len(reply) == 0; {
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
func (t *trail) endQueued(queued []openCommand, reply []byte) {
	if len(queued) == 0 {
		return
	}
	whole, code := resultOf(reply)
	watchedKeyChanged := isNull(reply)
	replies, _ := elements(reply) // none unless the transaction has run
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

// close ends all commands of a connection whose reader and writer have ended.
func (t *trail) close() {
	if t == nil {
		return
	}
	inOrder := func(a, b *request) int { return cmp.Compare(t.open[a].number, t.open[b].number) }
	for _, q := range slices.SortedFunc(maps.Keys(t.open), inOrder) {
		t.answered(q, q.reply) // it has one if only the sending was left
	}
	t.discard()
}

// endWith ends a command by its reply.
func (t *trail) endWith(c openCommand, reply []byte) {
	result, code := resultOf(reply)
	switch {
	case c.shutdown && len(reply) == 0: // it answers only if it fails
		result = audit.Done
	case c.script && result != audit.Done: // a script keeps its earlier writes, and its error may be data
		result, code = audit.Unknown, ""
	}
	t.end(c, result, code)
}

func (t *trail) end(c openCommand, result audit.Result, errorCode string) {
	c.line.Result, c.line.ErrorCode = result, errorCode
	t.write(c.line) // it logs a failure, and the command cannot be taken back
}

// resultOf returns what an encoded reply says of its command, and the first word of an error.
func resultOf(reply []byte) (result audit.Result, errorCode string) {
	refusal, isError := fanout.RefusalIn(cut(reply, len("-\r\n")+maxCode))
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
