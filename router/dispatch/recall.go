package dispatch

import (
	"errors"
	"time"

	"millrace/internal/protocol/call"
)

// A tracked attempt does not end when it ends in doubt, because the state of its shard knows the outcome. As with an inquiry (inquiry.go), it stays
// in flight for its lane while a recall asks, and the verdict becomes its answer. Unlike an inquiry, a recall also works after a broken
// link, a restart and a split, and for a Block. Its questions are writes that may run twice.
//
// A question that fails is asked again for a retry timeout, or until Limits.RecallUntil if that is later. The caller may abandon the job earlier.
// The job waits as its open questions do, so the progress and work that count for it are those of the new leader.

// AnswerTime is the least time that is worth giving a tracked attempt for its answer. With less, it would turn "not done" into doubt.
const AnswerTime = 200 * time.Millisecond

// Tracked is one attempt of a Write or a Block whose outcome can be asked for. Its methods are called with the mutex of the Pipeline held.
type Tracked interface {
	// Commands returns the commands to send in place of the job's.
	Commands() [][][]byte
	// Answered says that the attempt has ended without doubt.
	Answered()
	// Questions returns the writes that ask for the outcome, by the newest map of shards. Once they have run, the attempt never will.
	Questions() []Question
	// Verdict reads the replies to the latest Questions. The reply is that of an attempt that was applied.
	Verdict(replies [][]byte) (v call.Verdict, reply []byte)
}

// tracking lets an attempt point to its Tracked with one word, because each request of a client holds an attempt.
type tracking struct {
	Tracked
	questions []*question // the latest; nil until it is recalled
}

// openQuestions iterates over the questions about the attempt of j in flight that have no result yet.
func (j *Job) openQuestions(yield func(*question) bool) {
	if j.cur == nil || j.cur.tracked == nil {
		return
	}
	for _, q := range j.cur.tracked.questions {
		if !q.lane.empty() && !yield(q) {
			return
		}
	}
}

// A Question is a write of a recall.
type Question struct {
	Shard uint32
	Cmds  [][][]byte
}

// recall asks for the outcome of a tracked attempt.
type recall struct {
	p     *Pipeline
	about *attempt
	doubt error // with which the attempt has ended
	until int64 // a retry timeout after that, or after the last progress that a failed question has seen

	replies [][]byte // to the latest questions
	waiting int      // of these questions
	failed  bool     // one of them has got no reply

	hopeless bool // a question is not worth sending again
}

// question is the job of a Question, and its Owner.
type question struct {
	Job
	recall *recall
	index  int
}

// track makes a a tracked attempt, if the caller wants that, and reports whether it did.
func (l *lane) track(a *attempt) bool {
	cfg, j := &l.p.d.cfg, a.jobs[0]
	if cfg.Track == nil || !mayChange(j.Kind) {
		return false
	}
	tracked := cfg.Track(j)
	if tracked == nil {
		return false
	}
	a.tracked = &tracking{Tracked: tracked}
	a.call.Cmds = a.tracked.Commands()
	return true
}

// recalls starts a recall if a is tracked and has ended in doubt, and reports whether it did.
func (p *Pipeline) recalls(a *attempt, err error) bool {
	if a.tracked == nil {
		return false
	}
	if !errors.Is(err, call.ErrInDoubt) {
		a.tracked.Answered()
		return false
	}
	if a.jobs[0].cur != a || p.closed {
		return false
	}
	r := &recall{p: p, about: a, doubt: err, until: p.d.cfg.Now() + int64(p.d.cfg.RetryTimeout)}
	r.ask()
	return true
}

// ask sends the questions.
func (r *recall) ask() {
	questions := r.about.tracked.Questions()
	r.replies = make([][]byte, len(questions))
	r.waiting = len(questions)
	r.failed = false
	r.about.tracked.questions = make([]*question, len(questions))
	for i, each := range questions {
		q := &question{recall: r, index: i}
		r.about.tracked.questions[i] = q
		q.Job = Job{Owner: q, Shard: each.Shard, Kind: call.Write, Cmds: each.Cmds, Proto: r.about.call.Proto}
		r.p.newSoloLane(&q.Job, Limits{Deadline: Forever}).flagAndWake()
	}
}

// outcome is judge for the attempt of j that is in flight.
func (j *Job) outcome(err error) outcome {
	switch {
	case !errors.Is(err, call.ErrInDoubt):
	case j.cur.tracked != nil: // its recall has failed, and a repetition could hide what it has done
		return inDoubt
	case j.isQuestion():
		return refused
	}
	return judge(j.Kind, err)
}

// isQuestion reports whether j belongs to a recall.
func (j *Job) isQuestion() bool {
	_, ok := j.Owner.(*question)
	return ok
}

// Paused implements Owner.
func (q *question) Paused() bool { return false }

// Complete implements Owner.
func (q *question) Complete(res call.Result) {
	r := q.recall
	r.replies[q.index] = res.Reply
	if res.Err != nil {
		r.failed = true
		r.until = max(r.until, q.LastProgress()+int64(r.p.d.cfg.RetryTimeout))
	}
	r.hopeless = r.hopeless || judge(call.Write, res.Err) == rejected
	r.waiting--
	j := r.about.jobs[0]
	switch {
	case r.waiting > 0, j.cur != r.about: // or it was abandoned
	case !r.failed:
		r.end(r.about.tracked.Verdict(r.replies))
	case r.goesOn():
		r.ask()
	default:
		r.end(call.Forgotten, nil)
	}
}

// goesOn reports whether the questions are sent again, after one has failed.
func (r *recall) goesOn() bool {
	if r.hopeless || r.p.closed || r.p.d.ctx.Err() != nil {
		return false
	}
	now, l := r.p.d.cfg.Now(), r.about.jobs[0].lane
	isAwaited := !l.canceled && now < l.limits.RecallUntil
	return now < r.until || isAwaited
}

// end gives the attempt its answer.
func (r *recall) end(v call.Verdict, reply []byte) {
	j, answer := r.about.jobs[0], call.Result{Err: r.doubt}
	switch v {
	case call.Applied:
		answer = call.Result{Reply: reply}
	case call.NeverApplied:
		answer.Err = errNoLeader
		j.lane.recalled = true // the shard has a leader again, so the job gets another try
	}
	j.lane.extend() // the jobs of the lane have waited for the verdict
	j.lane.answered(j, answer)
}
