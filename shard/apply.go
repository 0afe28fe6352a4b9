package shard

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"millrace/internal/base/mutant"
	"millrace/internal/base/replybuf"
	"millrace/internal/base/timing"
	"millrace/internal/format/cold"
	"millrace/internal/format/growth"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
	"millrace/shard/internal/format"
	"millrace/shard/internal/writeback"
)

// errHalted is the error of a shard that met a record it cannot apply, and does nothing
// any more.
var errHalted = errors.New("shard: halted")

// applyObserver is told of the applier's progress, on the goroutine that applies.
type applyObserver interface {
	// opened says that the first record of a term that this replica leads was applied.
	opened(term uint64)
	// applied says that the records up to at were committed and their calls were answered.
	// Blocked calls on keys, or on every key if all is true, are worth a look. There may
	// be room for another record in flight.
	applied(at format.Position, keys [][]byte, all bool)
	// takeBack takes the proposal of ans, which was not run to its end, out of those in
	// flight, and sees to the calls that were not run. It returns the proposal with the
	// others, or nil if the end of the term has taken it before.
	takeBack(ans *answer) *proposal
	// missed takes a call that was refused for lack of cold blocks, and sees to its answer.
	missed(q *queued, m *cold.Miss)
	// wished names cold blocks that commands will need soon.
	wished(refs []cold.Ref)
	// ended says that the log has ended: all calls are refused with call.ErrMoved from now on.
	ended()
}

// applier is Raft's state machine: it runs records on the state, in batches, and answers
// the calls of the records that were proposed here. Each Raft instance, one after the
// other, calls its methods from one goroutine. Between instances the supervisor calls
// load, and install through snapshots.
type applier struct {
	*shared
	digests  *digester
	samples  *sampler
	observer applyObserver

	now     format.Position // the state's position; owned by the goroutine that applies
	running uint64          // the index of the record that runs; likewise
	reset   bool            // a record of the batch has reset the time; likewise
	// replayEnd is the last index that the log had when Raft started. Records up to it may be of any age.
	replayEnd uint64

	halted atomic.Bool
	still  bool // the replica does not run, and its log must not change

	answers []answer         // of the batch; reused
	memory  format.Decoder   // of the record that runs
	lists   replybuf.Builder // of the reply to the call that runs
}

const (
	// maxRecordCost is the number of units after which the other calls of a record are not
	// run, so that a record of a thousand expensive calls neither holds the shard nor fills
	// the memory with replies. The leader proposes them again; see proposer.takeBack. One
	// call may spend what its own bound allows.
	maxRecordCost = 1 << 16
	// dearCost is the number of units above which a call is dear: the other calls of its
	// lane have to let those of other lanes pass when a record was too expensive.
	dearCost = maxRecordCost >> 6
	// smallLists is the memory of lists up to which a reply is cheaper to copy beside the others of its record than into a buffer.
	smallLists = 8 << 10
)

// answer is the replies of one record, given once the batch is committed.
type answer struct {
	proposal *proposal
	refusal  error // of the whole record; if it is nil, each call has its reply in one of the two slices
	replies  [][]byte
	values   []resp.Value // of blocked calls; nil without any
	ran      int          // the calls from here on were not run; see maxRecordCost
	dear     []uint32     // the lanes of dear calls
	long     bool         // the last call that ran has cost more than maxRecordCost by itself

	misses map[int]*cold.Miss // by call: the blocks for lack of which it was refused

	memory map[int]replyMemory // by call: where its reply lies, if that is large
}

// encode returns v as the reply to call i, in memory that it shares with no other reply. It resets lists.
func (ans *answer) encode(i int, v resp.Value, lists *replybuf.Builder) []byte {
	var memory replyMemory
	reply := lists.Encode(&memory, v, int(ans.proposal.calls[i].call.Proto))
	if memory.buf != nil {
		if ans.memory == nil {
			ans.memory = make(map[int]replyMemory)
		}
		ans.memory[i] = memory
	}
	return reply
}

// cut reports whether some of the record's calls were not run.
func (ans *answer) cut() bool { return ans.refusal == nil && ans.ran < len(ans.proposal.calls) }

// noteMiss notes that call i has missed blocks, unless m is nil.
func (ans *answer) noteMiss(i int, m *cold.Miss) {
	if m == nil {
		return
	}
	if ans.misses == nil {
		ans.misses = make(map[int]*cold.Miss)
	}
	ans.misses[i] = m
}

func newApplier(sh *shared, d *digester, o applyObserver) *applier {
	return &applier{shared: sh, digests: d, samples: d.samples, observer: o}
}

// load reads the position from the state. Caches of an earlier state go.
func (a *applier) load() error {
	at, err := readApplied(a.cfg.State, a.cfg.FirstSlot)
	if err != nil {
		return fmt.Errorf("shard %d: read the applied index: %w", a.cfg.ID, err)
	}
	end, err := a.loadEnd(at)
	if err != nil {
		return err
	}
	if end != nil {
		a.over.Store(end)
		at = format.Position{Index: end.Index, Term: end.Term}
	}
	at.Shard = a.cfg.ID
	if at.Index != a.now.Index {
		a.samples.forget()
	}
	a.now = at
	a.replies.missTerm(at.Term)
	if at.ClockMS < a.clock.floor.Load() { // a snapshot has brought a reset
		a.clock.reset(at.ClockMS)
	}
	a.clock.applied(at.ClockMS)
	a.cfg.Machine.Reset()
	a.reached(at)
	a.messages.loaded(at.Index, end)
	a.gate.advance(at.Index)
	return nil
}

// Apply implements raft.FSM. Raft uses ApplyBatch instead.
func (a *applier) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. It skips records at or below the applied index:
// they were applied before a restart, or came with a snapshot. The responses are nil,
// because calls are answered directly.
func (a *applier) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	for len(logs) > 0 && !a.halted.Load() {
		n, err := a.applySome(logs)
		if err != nil {
			a.halt(err)
			break
		}
		logs = logs[n:]
	}
	return out
}

// halt stops applying for good, because nothing after a record that cannot be applied may
// be applied either. The process lives on for its other shards.
func (a *applier) halt(err error) {
	a.halted.Store(true)
	a.cfg.Machine.Reset()
	a.gate.shut(call.ErrStopping)
	a.haltShard(err)
}

// applySome applies records from the front of logs until the batch is full, commits the
// batch, and answers. It returns how many of logs are done.
func (a *applier) applySome(logs []*raft.Log) (n int, err error) {
	// A panic would come again at every start, on every replica. A halted shard leaves the
	// node's other shards alone.
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: record at index %d: panic: %v", errHalted, a.running, p)
			a.cfg.Logger.Error("panic", "shard", a.cfg.ID, "index", a.running, "panic", p, "stack", string(debug.Stack()))
		}
	}()
	start := a.watch.now()
	for n < len(logs) && logs[n].Index <= a.now.Index {
		a.noteConfig(logs[n]) // applied before a restart
		n++
	}
	if n == len(logs) {
		return n, nil
	}
	if a.over.Load() != nil && !mutant.BeyondTheEnd {
		return len(logs), a.skipEnded(logs[n:])
	}
	a.answers = a.answers[:0]
	records, at, opened, err := a.runBatch(logs[n:])
	if err == nil {
		err = a.committed(at)
	}
	if err != nil {
		return 0, err
	}
	a.counters.applied.Add(uint64(records))
	if m := a.cfg.Metrics; m != nil {
		m.Applied(records, time.Duration(a.watch.now()-start))
	}
	if a.over.Load() != nil {
		a.observer.ended()
	}
	a.observer.wished(a.cfg.Machine.Wishes()) // before the answers, so that a wish still finds a load that this batch has ended
	// The answers come first, and the look at blocked calls last: a blocked call whose
	// command found nothing must wait again by the time its key is looked at.
	a.giveAnswers(start)
	a.gate.advance(at.Index)
	if a.over.Load() != nil && a.cfg.OnEnd != nil {
		a.cfg.OnEnd()
	}
	if opened != 0 {
		if mutant.RateForgotten {
			a.cfg.Machine.Reset()
		}
		a.observer.opened(opened)
	}
	keys, all := a.cfg.Machine.Touched()
	a.observer.applied(at, keys, all)
	if a.over.Load() == nil {
		a.digests.applied(at.Index)
		a.samples.applied()
	}
	a.meter.worked(a.watch.now() - start)
	return n + records, nil
}

// runBatch fills a batch, and commits it together with the position that the state has reached by it. Its results are those of fill.
func (a *applier) runBatch(logs []*raft.Log) (n int, at format.Position, opened uint64, err error) {
	b, err := a.cache.Begin(a.defers(logs))
	if err != nil {
		return 0, at, 0, fmt.Errorf("%w: %w", errHalted, err)
	}
	defer b.Close()
	start := a.watch.now() // the work leaves out the commit, which may wait for a flush
	if n, at, opened, err = a.fill(b, logs); err != nil {
		return 0, at, 0, err
	}
	if a.over.Load() == nil { // otherwise the slots belong to the heirs
		err = b.Set(a.appliedKey, at.Encode())
	}
	if err == nil {
		err = b.Commit(time.Duration(a.watch.now() - start))
	}
	if err != nil {
		return 0, at, 0, fmt.Errorf("%w: commit at index %d: %w", errHalted, at.Index, err)
	}
	return n, at, opened, nil
}

// fill runs records from the front of logs on b, until b holds Limits.ApplyBytes, might outgrow the cache, or a
// digest or a sample is due. It returns their number and the position after the last. opened is the
// term that one of them has opened for this replica, or 0.
func (a *applier) fill(b *writeback.Batch, logs []*raft.Log) (n int, at format.Position, opened uint64, err error) {
	at = a.now
	var kv kv.Batch = notedBatch{watchedBatch{b, &a.progress.reads}, b}
	for n < len(logs) && (n == 0 || b.Len() < a.cfg.Limits.ApplyBytes && !b.IsHalfFull()) {
		l := logs[n]
		n++
		before := at
		at.Index, at.Term = l.Index, l.Term
		a.running = l.Index
		switch l.Type {
		case raft.LogCommand:
			opens, err := a.applyRecord(kv, &at, l)
			if err != nil {
				return 0, at, 0, fmt.Errorf("%w: record at index %d: %w", errHalted, l.Index, err)
			}
			if opens {
				opened = l.Term
			}
		case raft.LogConfiguration:
			a.noteConfig(l)
		}
		marked, sampled := a.digests.noteMark(), a.samples.note(before, at)
		if marked || sampled || a.digests.due(at.Index) || a.over.Load() != nil {
			break
		}
	}
	if err := a.cfg.Machine.Flush(kv); err != nil {
		return 0, at, 0, fmt.Errorf("%w: flush at index %d: %w", errHalted, at.Index, err)
	}
	return n, at, opened, nil
}

// committed notes that the state has reached at.
func (a *applier) committed(at format.Position) error {
	end := a.over.Load()
	if end != nil || a.digests.readsAt(at.Index) {
		if err := a.cache.Release(); err != nil {
			return fmt.Errorf("%w: %w", errHalted, err)
		}
	}
	if end != nil {
		if err := a.seal(end); err != nil {
			return fmt.Errorf("%w: %w", errHalted, err)
		}
	}
	a.cfg.Machine.Committed()
	a.messages.committed(at.Index, end)
	a.now = at
	if a.reset {
		a.reset = false
		a.clock.reset(at.ClockMS)
	}
	a.clock.applied(at.ClockMS)
	a.reached(at)
	return nil
}

// noteConfig notes a configuration. A configuration record is committed when it is
// applied.
func (a *applier) noteConfig(l *raft.Log) {
	if l.Type == raft.LogConfiguration {
		a.configs.add(l.Index, raft.DecodeConfiguration(l.Data))
	}
}

// applyRecord runs the calls of one record. It reports whether the record is the first of
// a term that this replica leads.
func (a *applier) applyRecord(kv kv.Batch, at *format.Position, l *raft.Log) (opens bool, err error) {
	a.progress.begin()
	defer a.progress.end()
	defer a.memory.Release()
	r, err := a.memory.Decode(l.Data)
	if err != nil {
		return false, err
	}
	ours := a.inflight.get(r.Origin, r.Seq)
	if r.Term != l.Term {
		// The record's author had stopped leading in the term that its calls were sent
		// for.
		if ours != nil {
			a.answers = append(a.answers, answer{proposal: ours, refusal: a.hint()})
		}
		return false, nil
	}
	if err := a.noteTimes(kv, &r, at.ClockMS); err != nil {
		return false, err
	}
	at.ClockMS = max(at.ClockMS, r.NowMS)
	if r.ResetsTime {
		if err := a.resetTime(kv, at, r.NowMS); err != nil {
			return false, err
		}
	}
	if ours == nil && l.Index > a.replayEnd {
		a.clock.heard(at.ClockMS)
	}
	if mutant.ClockInApply {
		at.ClockMS = a.cfg.Clock()
	}
	a.cfg.Machine.SetLevel(r.Level)
	a.cfg.Machine.SetProposed(ours != nil)
	if ours != nil && len(ours.calls) != len(r.Calls) {
		return false, fmt.Errorf("%d calls in the record, %d wait", len(r.Calls), len(ours.calls))
	}
	a.cfg.Machine.BeginRecord()
	ran, err := a.runCalls(kv, *at, &r, ours)
	if err == nil {
		err = a.cfg.Machine.EndRecord(kv)
	}
	a.messages.stage(a.cfg.Machine.Published(), l.Index)
	a.counters.calls.Add(uint64(ran))
	return ours != nil && ours.opening, err
}

// noteTimes tells the machine what the header of r says about time. beforeMS is the shard's time before r.
func (a *applier) noteTimes(b kv.Batch, r *Record, beforeMS int64) error {
	if ms := jumpOf(r, beforeMS); ms > 0 {
		if err := a.cfg.Machine.ClockJumped(b, ms); err != nil {
			return err
		}
	}
	if ms := stepOf(r, beforeMS); ms > 0 {
		if err := a.cfg.Machine.ClockStepped(b, r.NowMS, ms); err != nil {
			return err
		}
	}
	if r.CutMS != 0 {
		return a.cfg.Machine.RaiseCutTime(b, r.CutMS)
	}
	return nil
}

// runCalls runs the calls of r until they have cost enough, and returns their number. ours is
// the proposal whose clients wait for the replies, or nil. Only for ours reply bytes are
// built. No call is run behind the end of the log.
func (a *applier) runCalls(kv kv.Batch, at format.Position, r *Record, ours *proposal) (ran int, err error) {
	var ans answer
	var buf []byte
	var laps laps
	defer a.lists.Reset()
	if ours != nil {
		laps = a.watch.laps()
		ans = answer{proposal: ours, replies: make([][]byte, len(r.Calls))}
		buf = make([]byte, 0, 32*len(r.Calls))
	}
	for cost := 0; ran < len(r.Calls) && cost <= maxRecordCost && (a.over.Load() == nil || mutant.BeyondTheEnd); ran++ {
		c := &r.Calls[ran]
		if mutant.AckOnLeaderOnly && ours == nil && a.cfg.Machine.IsAck(c.Commands[0]) {
			continue
		}
		v, spent, err := a.runCall(kv, at, c, ours == nil)
		if err != nil {
			return ran, fmt.Errorf("call %d: %w", ran, err)
		}
		cost += spent
		if c.Proto != 0 && a.cfg.Machine.Missed() == nil {
			a.replies.add(c.RequestID(r.Term), resp.Encode(v, int(c.Proto)))
		}
		if ours == nil {
			continue
		}
		if !c.Ends {
			ans.noteMiss(ran, a.cfg.Machine.Missed())
		}
		q := &ours.calls[ran]
		took := laps.next()
		ans.long = spent > maxRecordCost
		v = a.stalls.ran(q, v, took)
		if q.waiter != nil {
			if ans.values == nil {
				ans.values = make([]resp.Value, len(r.Calls))
			}
			if a.lists.Lent() > 0 && !v.IsNull() { // the next call reuses the lists
				v = resp.Raw(ans.encode(ran, v, &a.lists))
			}
			ans.values[ran] = v
			continue
		}
		timing.Report(q.call.Tag, 0, took)
		if tag, ok := q.call.Tag.(*growth.Tag); ok {
			tag.Report = a.cfg.Machine.Growth()
		}
		if spent > dearCost {
			ans.dear = append(ans.dear, q.call.Lane)
		}
		if spent > dearCost || a.lists.Lent() > smallLists {
			// Its reply may be large. Beside others in buf it would stay as long as they do.
			ans.replies[ran] = ans.encode(ran, v, &a.lists)
			timing.Report(q.call.Tag, 0, laps.next())
			continue
		}
		from := len(buf)
		buf = resp.AppendValue(buf, v, int(q.call.Proto))
		ans.replies[ran] = buf[from:len(buf):len(buf)]
	}
	if ours != nil {
		ans.ran = ran
		a.answers = append(a.answers, ans)
	}
	return ran, nil
}

// runCall runs one call, and returns its reply and its cost. follows says that no client of
// this replica waits for it. The reply is valid until a.lists is reset, as by the next call.
func (a *applier) runCall(kv kv.Batch, at format.Position, c *format.Call, follows bool) (v resp.Value, cost int, err error) {
	a.lists.Reset()
	if c.Ends {
		v, err = a.endLog(kv, at, c.Commands[0])
		return v, 0, err
	}
	if mutant.BudgetOnLeaderOnly {
		a.cfg.Machine.IgnoreBudget(follows)
	}
	a.cfg.Machine.SetMemoryHalvings(c.Halvings)
	a.cfg.Machine.SetTrial(c.Trial)
	a.cfg.Machine.LimitGrowth(c.Growth)
	wanted := !follows || c.Proto != 0 // every replica keeps the reply to a call with a request ID
	a.cfg.Machine.ExpectReply(wanted, &a.lists)
	replies, refusal, err := a.cfg.Machine.Apply(kv, at.ClockMS, c.Commands)
	if err != nil {
		return v, 0, err
	}
	if refusal == nil && len(replies) != len(c.Commands) {
		return v, 0, fmt.Errorf("%d replies for %d commands", len(replies), len(c.Commands))
	}
	cost = a.cfg.Machine.Spent()
	if wanted {
		v = replyOf(c.Multi, replies, refusal)
	}
	return v, cost, nil
}

// giveAnswers answers the calls of the committed batch, except those that the end of
// their term has answered. The batch was begun at startNS.
func (a *applier) giveAnswers(startNS int64) {
	for i := range a.answers {
		ans := &a.answers[i]
		var p *proposal
		if ans.cut() {
			p = a.observer.takeBack(ans)
		} else {
			p = a.inflight.take(a.inflight.origin, ans.proposal.seq)
		}
		if p == nil {
			continue // the term ended first, and its end has answered the calls with call.ErrInDoubt
		}
		a.measure(p, startNS)
		for j := range p.calls {
			q := &p.calls[j]
			switch {
			case ans.refusal != nil:
				q.refuse(ans.refusal)
			case ans.misses[j] != nil:
				a.observer.missed(q, ans.misses[j])
			case q.waiter != nil:
				q.waiter.ran(ans.values[j], ans.memory[j], nil)
			default:
				ans.memory[j].passTo(q.call)
				q.call.Done(call.Result{Reply: ans.replies[j]})
			}
		}
	}
	clear(a.answers)
}
