package router

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"millrace/internal/format/ownerror"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/router/dispatch"
	"millrace/router/fanout"
	"millrace/router/internal/execplan"
	"millrace/router/internal/merged"
	"millrace/router/room"
)

// The errors for a command that got no answer from its shard. Programs decide by the
// first word:
//
//	CLUSTERDOWN  not done: no leader of the shard was found, or none with a majority
//	TRYAGAIN     not done: the leader did not take the command in time, or a later
//	             command of the connection came before it
//	OVERLOADED   not done: a limit of the shard or of this node was reached
//	NOSPACE      not done: the disk of the shard's leader is nearly full and no other leads, or the disks
//	             of most replicas are, or they are fuller than the user may fill them
//	INDOUBT      unknown: the command may have been done, or may be done yet
//	ERR          not done, and never will be
//
// Cluster clients repeat CLUSTERDOWN and TRYAGAIN on their own, which is safe. No
// client repeats INDOUBT on its own.
const (
	textNoSlot     = "CLUSTERDOWN Hash slot not served"
	textNoLeader   = "CLUSTERDOWN The shard has no leader that answers. The command was not done."
	textTimeout    = "TRYAGAIN The shard did not take the command in time. The command was not done."
	textStopping   = "TRYAGAIN The node stops or is drained, and closes this connection. The command was not done."
	textMoved      = "TRYAGAIN The shard was split just now. The command was not done."
	textOvertaken  = "TRYAGAIN The shard refused the command and took a later one of this connection. The command was not done."
	textCold       = "TRYAGAIN The shard had yet to load the cold entries that the command needs. The command was not done."
	textOverloaded = "OVERLOADED Too much is waiting. The command was not done."
	textNoSpace    = "NOSPACE The disks of the shard are nearly full. The command was not done."
	textUserSpace  = "NOSPACE The disks are fuller than this user may fill them (limit:disk). The command was not done."
	textInDoubt    = "INDOUBT The shard did not answer. The command may have been done, or may be done yet."
	textUnheard    = "INDOUBT The command was done, but its reply is larger than " + textOutputLimit
	textPartlyDone = "INDOUBT Some partitions have done their part of the command, and another has answered: "
	textTooLong    = keyspace.TextLongKey
	textOutput     = "ERR The reply is larger than " + textOutputLimit
	textCrossSlot  = execplan.TextCrossSlot
	textNoAuth     = "NOAUTH Authentication required."
	textMaxClients = "ERR max number of clients reached"
	textUnblocked  = "UNBLOCKED client unblocked via CLIENT UNBLOCK"
	textCanceled   = "ERR The call was canceled"
	textSyntax     = "ERR syntax error"
	textNotInt     = "ERR value is not an integer or out of range"
	textNotInMulti = "ERR Command not allowed inside a transaction"
	textPanic      = "ERR Internal error"
	textInternal   = "ERR Internal error: the answer of a shard has the wrong shape"
)

const textOutputLimit = "the output limit of a client (client-output-buffer-limit; at most 64 MiB, and less with little --memory)"

// textTooLarge refuses a call that is too large for its shard, where the limit is not at hand; see sizeLimits.textCall.
const textTooLarge = "ERR The command, or the transaction, is too large"

// errWide refuses a command that names more than Limits.FanOut keys on several shards.
func errWide(limit int) error {
	return fanout.Refusal(fmt.Sprintf("ERR The command names more than %d keys on several shards; send it in parts, or give the keys one hash tag", limit))
}

// errManyBlocked refuses a blocking command on a node that has Limits.Blocked of them.
func errManyBlocked(limit int) error {
	return fanout.Refusal(fmt.Sprintf("OVERLOADED At most %d clients of a node may wait in a blocking command. The command was not done.", limit))
}

// errManyKeys refuses a blocking pop, an XREAD or an XREADGROUP of more than Limits.FanOut keys.
func errManyKeys(limit int) error {
	return fanout.Refusal(fmt.Sprintf("ERR The command names more than %d keys; send it in parts", limit))
}

// A failure is a Go error until its request ends: an error of package call, a *partition.Redirect, a fanout.Refusal with
// the text of its reply, or one of these. request.refusalFor turns it into the reply.
var (
	// errGone ends the request of a client that has left, and all requests when the router closes. It has no reply.
	errGone = errors.New("router: the client has left")
	// errWaits is no failure. It parks a serial request, which runs again after pipeline.unpark.
	errWaits = errors.New("router: the request waits")
	// errOutput takes the place of a reply that is larger, with others of its request, than the output limit.
	errOutput = errors.New("router: the replies are larger than the output limit")
	// errUnanswered is call.ErrInDoubt for a read, which has changed nothing.
	errUnanswered = errors.New("router: a read got no answer")
)

const (
	errTooLong  = fanout.Refusal(textTooLong)
	errNoLeader = fanout.Refusal(textNoLeader)
	errStopping = fanout.Refusal(textStopping)
	errUnheard  = fanout.Refusal(textUnheard)
)

// errorOf returns what the error of a call means for a command of a kind. Only a write can be in doubt, and only a
// read is certain to have changed nothing when its reply is too large.
func errorOf(kind call.Kind, err error) error {
	inDoubt, tooLarge := errors.Is(err, call.ErrInDoubt), errors.Is(err, errOutput)
	switch {
	case errors.Is(err, errGone):
		return errGone
	case inDoubt && kind == call.Write:
		return err
	case tooLarge && kind == call.Read:
		return errOutput
	case tooLarge:
		return errUnheard
	case inDoubt:
		return errUnanswered
	}
	return err
}

// replyLost reports whether a shard may have run a call that ended with err.
func replyLost(err error) bool {
	return errors.Is(err, call.ErrInDoubt) || errors.Is(err, errOutput) || errors.Is(err, errUnanswered)
}

// errorTexts has the replies to errors that carry no text. The first match counts.
var errorTexts = []struct {
	err  error
	text string
}{
	{call.ErrInDoubt, textInDoubt},
	{call.ErrOverloaded, textOverloaded},
	{call.ErrNoSpace, textNoSpace},
	{call.ErrTimeout, textTimeout},
	{call.ErrCold, textCold},
	{call.ErrTooLarge, textTooLarge},
	{call.ErrCanceled, textCanceled},
	{call.ErrMoved, textMoved},
	{dispatch.ErrOvertaken, textOvertaken},
	{fanout.ErrNoShard, textNoSlot},
	{fanout.ErrShape, textInternal},
	{errOutput, textOutput},
}

// errorText returns the text for err from errorTexts. Any other error of a call means that no leader has answered.
func errorText(err error) (text string, known bool) {
	for _, e := range errorTexts {
		if errors.Is(err, e.err) {
			return e.text, true
		}
	}
	return textNoLeader, false
}

// refusalFor returns the error that the client gets for err.
func (q *request) refusalFor(err error) fanout.Refusal {
	if refusal, ok := errors.AsType[fanout.Refusal](err); ok {
		return refusal
	}
	if partial, ok := errors.AsType[*merged.PartialError](err); ok { // only the code, because the rest may say "not done"
		return fanout.Refusal(textPartlyDone + q.refusalFor(partial.Cause).Code())
	}
	if slots, ok := errors.AsType[execplan.SlotsError](err); ok {
		if q.c.r.hasDatabases() {
			slots += textUseDatabase
		}
		return fanout.Refusal(slots)
	}
	if redirect := redirectIn(err); redirect != nil {
		return fanout.Refusal(redirect.Text())
	}
	text, _ := errorText(err)
	switch {
	case text == textTooLarge:
		text = q.c.r.activeSizes().textCall()
	case text == textNoSpace && q.c.r.userStage(q) != room.Enough:
		q.c.r.stats.beyondQuota.Add(1)
		text = textUserSpace
	}
	return fanout.Refusal(text)
}

// refusalKind returns the kind of an encoded reply.
func refusalKind(reply []byte) ownerror.Kind {
	if text, ok := bytes.CutPrefix(reply, []byte("-")); ok {
		return ownerror.Of(text)
	}
	return ownerror.None
}

// noteRefusal counts an error reply in a numbered database if Redis would not give it. It also logs the first one of each
// kind in a minute, because a client that swallows the error leaves no other trace of it.
func (q *request) noteRefusal(reply []byte) {
	kind := refusalKind(reply)
	if q.db == 0 || q.inExec || kind == ownerror.None || q.isTried() {
		return
	}
	r, name := q.c.r, ""
	count := &r.stats.refusals[kind]
	count.total.Add(1)
	if now, next := r.now(), count.logAfter.Load(); now < next || !count.logAfter.CompareAndSwap(next, now+int64(time.Minute)) {
		return
	}
	if q.cmd != nil {
		name = q.cmd.Name
	}
	text, _, _ := bytes.Cut(cut(reply[1:], 2*maxEcho), []byte(", with args")) // they may be secret
	r.log.Warn("a command was refused that Redis would run", "client", q.c.sock.Addr, "db", int(q.db), "command", name, "error", string(bytes.TrimSpace(text)))
}

// errorReply encodes an error; errors look the same in both protocol versions.
func errorReply(text string) []byte { return encode(resp.Err(text), 2) }

// encode returns v as bytes.
func encode(v resp.Value, proto uint8) []byte {
	return resp.Encode(v, int(proto))
}
