package router

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/protocol/call"
	"millrace/router/fanout"
	"millrace/router/internal/merged"
	"millrace/stream/protocol"
)

// A large XTRIM takes several steps (stream/internal/retention/trim_steps.go). But programs send XTRIM behind each XADD,
// or for thousands of streams in one pipeline, and nearly all of these are done in one. So the first step keeps its place in
// the pipeline, and the request becomes a serial one only if that step has stopped early. Meanwhile the pacer holds back
// the commands that could see the difference.

// trimSteps returns the steps of q if it is an XTRIM that may need several.
func (q *request) trimSteps(argv [][]byte) (steps protocol.TrimSteps, ok bool) {
	if !isXTrim(q.cmd) {
		return steps, false
	}
	steps = protocol.NewTrimSteps(argv, q.c.r.activeLevel())
	return steps, steps.MayBeSeveral()
}

// activeLevel returns the feature level of the cluster, or zero while it is not known.
func (r *Router) activeLevel() uint8 {
	if r.level == nil {
		return level.Served.Max
	}
	return r.level()
}

// A trim is an XTRIM on an ordinary stream that may need several steps.
type trim struct {
	q     *request
	shard uint32
	argv  [][]byte
	steps protocol.TrimSteps

	sum  int64    // of the steps so far
	next [][]byte // the command of the next step; nil: all are done
}

// start sends the first step.
func (t *trim) start() {
	q := t.q
	t.next = slices.Concat(t.argv, t.steps.First())
	if t.steps.MustRunAlone() {
		q.c.serially(q, t.run)
		return
	}
	q.c.single(q, t.shard, call.Write, t.next)
}

// take notes the result of a step.
func (t *trim) take(j *job) error {
	v, err := j.value()
	if err != nil {
		return err
	}
	n, words, more := t.steps.Next(v)
	t.sum += n
	t.next = nil
	if more {
		t.next = slices.Concat(t.argv, words)
	}
	return nil
}

// resumesTrim takes the only job of a pipelined request. If that is the first step of an XTRIM, and another must follow,
// it makes q a serial request and reports true. The pipeline's mutex is held.
func (q *request) resumesTrim(first *job) bool {
	if !isXTrim(q.cmd) {
		return false
	}
	t := trim{q: q, shard: first.Shard}
	t.steps, t.argv = protocol.TrimStepsOf(openEnvelopes(first.Cmds[0]).argv)
	if !t.steps.MayBeSeveral() || t.take(first) != nil || t.next == nil {
		return false
	}
	q.serial = func() ([]byte, error) {
		reply, err := t.run()
		return reply, fanout.AfterChanges(true, err) // also for a redirect, because later writes may have been done
	}
	return true
}

// run sends the remaining steps, and returns the reply. It runs in the writer.
func (t *trim) run() ([]byte, error) {
	course := stepCourse{q: t.q}
	calls := func() []fanout.Call {
		if t.next == nil {
			return nil
		}
		return []fanout.Call{newCall(t.shard, call.Write, course.address(t.next))}
	}
	begun := t.sum > 0
	err := t.q.inSteps(func(r round) ([]fanout.Call, bool, error) {
		err := t.take(&r[0])
		if begun && course.followsToOrigin(err) {
			err = nil
		}
		begun = begun || err == nil
		return calls(), t.sum > 0, err
	}, calls()...)
	return t.q.count(t.sum, err)
}

// A partTrim is the steps of an XTRIM on one partition.
type partTrim struct {
	argv  [][]byte // of its part, without the further words of a step
	steps protocol.TrimSteps
}

// trimParts makes the parts of an XTRIM first steps, and returns their steps by partition. It returns nil unless q may need several.
func (q *request) trimParts(argv [][]byte, parts []merged.Part) map[int]*partTrim {
	steps, ok := q.trimSteps(argv)
	if !ok {
		return nil
	}
	trims := make(map[int]*partTrim, len(parts))
	for i := range parts {
		p := &parts[i]
		trims[p.Partition] = &partTrim{argv: p.Argv, steps: steps}
		p.Argv = slices.Concat(p.Argv, steps.First())
	}
	return trims
}

// advance takes the job of a step, and returns its count. If another step follows, it makes p that one. t may be nil.
func (t *partTrim) advance(p *merged.Part, j *job) (n int64, more bool) {
	if t == nil {
		return 0, false
	}
	v, err := j.value()
	if err != nil {
		return 0, false
	}
	n, words, more := t.steps.Next(v)
	if more {
		p.Argv = slices.Concat(t.argv, words)
	}
	return n, more
}
