package router

import (
	"bytes"
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/protocol/command"
	"millrace/router/internal/socket"
	"millrace/router/internal/stop"
	"millrace/router/room"
	"millrace/state/generic"
)

// errDismissed ends a waiting read whose connection is to be closed. It never becomes a reply; see blockedRead.dismissed.
var errDismissed = errors.New("router: the client is sent away")

// habits has what a planned stop must know about the earlier commands of a connection. A stop can begin between any two
// commands, so they are always noted. The gate of the rerouter guards the fields that are not atomic.
type habits struct {
	batch       stop.Batch // with the last command
	before      stop.Batch // without it, for a read that waits
	pipelines   bool       // a command has followed a write in one batch
	mayContinue bool       // see stop.Facts
	wasMoved    bool
	withheld    withheld // it outlasts the batch, unless the stop is over

	look     atomic.Pointer[command.Command] // the last read that came right before a take
	lookedAt int64                           // now() of the last look
	hasJob   atomic.Bool                     // it has got a job, and has written nothing since

	followsWrite atomic.Bool // the last command came after a write of its batch
	isHeld       atomic.Bool // the last command waits in awaitSwitch
}

// beginBatch notes a command that the client has sent after all replies, and after a pause.
func (h *habits) beginBatch(pause time.Duration) {
	h.mayContinue = h.pipelines && h.batch.Wrote && pause < stop.SilentTime
	h.batch = stop.Batch{}
}

// note adds a command to the batch, with the action that it has got.
func (h *habits) note(f stop.Facts, a stop.Action, writes bool) {
	h.batch = f.After(a, writes)
	h.wasMoved = h.wasMoved || a == stop.Move
}

// notePolling takes a command that is about to run, and the one before it, which may be nil.
func (h *habits) notePolling(before, cmd *command.Command, now int64) {
	switch {
	case room.HandsOut(cmd):
		isRead := before != nil && before.Is(command.ReadOnly)
		if isRead && h.look.Swap(before) != before {
			h.lookedAt = now
		}
	case cmd == h.look.Load():
		h.lookedAt = now
	case h.hasJob.Load() && (mayWrite(cmd) || cmd.Name == "exec"):
		h.hasJob.Store(false)
	}
}

// turnsAway carries out the verdict about a command that has arrived, and reports whether that has answered it.
// last says that the connection is to be drained once the command is dispatched.
func (c *conn) turnsAway(q *request) (answered, last bool) {
	h, cmd := &c.pipe.habits, q.cmd
	queued := c.session.tx != nil && !runsInMulti[cmd.Name]
	writes := !queued && (mayWrite(cmd) || generic.Publishes(cmd) || cmd.Name == "exec")
	h.pipelines = h.pipelines || h.batch.Wrote
	h.before = h.batch
	serving := c.pipe.stopStage() == stop.Serving
	if serving && !h.batch.Begun && !h.withheld.isZero() {
		h.withheld.reset()
	}
	if serving && h.withheld.isZero() { // the same as below, at less cost
		h.wasMoved = false
		h.batch.Begun, h.batch.Wrote = true, h.batch.Wrote || writes
		h.batch.GaveJob = h.batch.GaveJob || writes && repliesWithJobs(cmd)
		return false, false
	}
	mayDrop := c.mayDropWithheld(q) // first, because it may wait
	f, moved := c.factsOf(q)
	f.MayDropWithheld, f.More = mayDrop, c.in.hasMore()
	action := stop.Decide(stop.Arrives, f).Action
	if action == stop.Repeat && !f.More { // the client repeats the whole batch, so a late packet of it must not run either
		f.More = c.in.awaitMore(stop.SilentTime)
	}
	h.note(f, action, writes)

	f.Batch, f.WasMoved = h.batch, h.wasMoved
	last = action != stop.Close && stop.Decide(stop.Replies, f).Action == stop.Close
	if listens := last && (f.Batch.Wrote || f.MayContinue) && f.Stage < stop.Overdue; listens {
		last = !c.in.awaitMore(stop.SilentTime) // the client has no reply yet, so all that it sends belongs to this batch
	}
	if last {
		socket.Cork(c.sock.Conn)
	}
	switch action {
	case stop.Move:
		c.reject(q, []byte(moved.text()))
	case stop.Repeat:
		c.reject(q, []byte(moved.textRepeat()))
	case stop.Reject:
		c.reject(q, []byte(textWouldDropJobs))
	case stop.Close:
		q.last, q.cmd = true, nil
		c.finish(q, nil, nil)
	case stop.Empty:
		h.withheld.emptied.addTakes(c.session.runsWith(q)...)
		return c.answerEmpty(q), last
	case stop.Try:
		q.noTakes, q.closes = true, true // in place of the shard's refusal
		return false, last
	case stop.Refuse:
		h.withheld.scripts.addScripts(c.session.runsWith(q)...)
		q.noTakes = true
		return false, last
	default:
		return false, last
	}
	return true, last
}

// factsOf returns the facts about a command that is about to run or waits, and its redirection.
func (c *conn) factsOf(q *request) (stop.Facts, redirection) {
	h, s := &c.pipe.habits, c.session
	moved, look, next := c.redirectionOf(q), h.look.Load(), s.runsWith(q)
	f := stop.Facts{
		Stage: c.pipe.stopStage(), Client: c.kind(), WasMoved: h.wasMoved, Batch: h.before, MayContinue: h.mayContinue,
		Taking: takingOf(next), MayBeEmpty: mayBeEmpty(next), LedElsewhere: moved != redirection{},
		InRound:       look != nil && q.start-h.lookedAt < int64(stop.StageTime),
		BeginsRound:   q.cmd == look && !h.hasJob.Load(),
		AskedSentinel: c.r.askedSentinel(q.cmd),
	}
	if shardCanUndo := c.r.level == nil || c.r.level() >= level.TakingStopsFirst; f.Taking.Script && !shardCanUndo {
		f.Taking.Claims = true
	}
	switch q.cmd.Name {
	case "exec", "discard":
	case "multi", "watch":
		f.InTransaction = true
	default:
		f.InTransaction = s.tx != nil || len(s.watched.list) > 0
	}
	return f, moved
}

// askedSentinel returns Facts.AskedSentinel for the last command of a connection, which may be nil.
func (r *Router) askedSentinel(cmd *command.Command) bool {
	if cmd == nil || !strings.HasPrefix(cmd.Name, "sentinel") {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.draining
}

// isTried reports whether q has got the action Try. An error in its reply is then probably the refusal, and so no news.
func (q *request) isTried() bool { return q.closes && q.c.pipe.stopStage() != stop.Serving }

// explainRefusal returns the reply to a script that has got the action Refuse. The shard words its refusal as that of a full disk.
func (q *request) explainRefusal(reply []byte) []byte {
	before, _, isRefusal := bytes.Cut(reply, []byte("NOSPACE "))
	if !isRefusal || reply[0] != '-' {
		return reply
	}
	q.c.pipe.habits.withheld.scriptUndone.Store(true)
	return errorReply(string(before[1:]) + textStopping)
}

// isSentAway reports whether a planned stop ends the wait. The other facts only choose the way in which it ends.
func (b *blockedRead) isSentAway() bool {
	f := stop.Facts{Stage: b.q.c.pipe.stopStage(), Taking: room.Taking{HandsOut: b.takes()}, EndsSoon: b.end-b.r.now() <= int64(stop.SilentTime)}
	return stop.Decide(stop.Waits, f).Action != stop.Serve
}

// dismissed returns the result of a waiting read that has ended with errDismissed.
func (b *blockedRead) dismissed() ([]byte, error) {
	c, action := b.q.c, stop.Close
	f, moved := c.factsOf(b.q)
	if f.Stage != stop.Serving { // otherwise the connection is drained for another reason
		f.Stage = max(f.Stage, stop.Closing) // the wait has ended already
		action = stop.Decide(stop.Waits, f).Action
		c.pipe.habits.note(f, action, false) // for the commands behind the read, which have yet to be dispatched
	}
	switch action {
	case stop.Move:
		return errorReply(moved.text()), nil
	case stop.Empty:
		b.noteWithheld()
		return b.null(), nil
	case stop.Repeat:
		c.pipe.drain()
		return errorReply(moved.textRepeat()), nil
	}
	c.pipe.drain()
	return nil, errGone
}

// noteWithheld notes that the read ends as empty before its time. The commands behind it have yet to be dispatched.
func (b *blockedRead) noteWithheld() {
	b.q.c.pipe.habits.withheld.emptied.addTakes(queued{cmd: b.q.cmd, argv: b.q.argv})
}

// closeIfIdle carries out the verdict about a connection between its commands. Any goroutine may call it.
func (c *conn) closeIfIdle() {
	p := c.pipe
	f := stop.Facts{Stage: p.stopStage(), Client: c.kind(), Subscribes: c.session.subscriber.Load().Active(), Polls: p.habits.look.Load() != nil}
	f.AskedSentinel = c.r.askedSentinel(c.session.lastCmd.Load())
	p.mu.Lock() // so that no batch begins between the verdict and the drain
	defer p.mu.Unlock()
	f.Silence = time.Duration(p.now() - p.lastSeen.Load())
	unread := runtime.GOOS == "linux" && socket.HasInput(p.sock.Conn) // other systems cannot tell
	f.Busy = unread || p.midBatch.Load() || p.head != nil && p.unblock.Load() == nil
	if stop.Decide(stop.Idles, f).Action == stop.Close {
		p.drainLocked()
	}
}

// enterBatch notes that a command has arrived with no input before it. open is false if the connection was drained first.
// isNew says that all earlier commands are answered.
func (p *pipeline) enterBatch() (open, isNew bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.midBatch.Store(true)
	return !p.draining, p.head == nil
}
