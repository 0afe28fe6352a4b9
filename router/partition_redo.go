package router

import (
	"errors"

	"millrace/internal/format/partition"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/router/dispatch"
	"millrace/router/fanout"
)

// A rerouter keeps the commands of one connection in order while layouts change. It follows two rules:
//
//   - All requests without an answer were routed by one view of the node's layouts. A partition that has refused a
//     stamp never accepts it again, so no command can overtake one that was redirected.
//   - A redirected request is replaced by a fresh one, which goes through the command's handler again.
//
// The writer does the second when a redirected request comes to the head of the pipeline:
//
//  1. It closes the gate, so that the reader dispatches nothing, and waits for the jobs that are under way.
//  2. It asks for the layouts of the streams that have redirected.
//  3. It replaces the requests that have to be done again; see planRedo.
//  4. It launches the fresh requests together, up to the first serial one, and the next ones after that.
//  5. It opens the gate.
type rerouter struct {
	pipe  *pipeline
	cache *layoutCache
	route func(q *request, argv [][]byte) // runs the handler of a command

	// gate is held by the reader while it dispatches a command, except during CLIENT PAUSE, and by the writer during the steps above.
	// It is taken before all other locks, and guards the fields below.
	gate      gate
	view      *beliefs
	waiting   int  // requests in the list that have yet to be launched
	deferring bool // an XADD waits for the answer of ancestors, so later ones wait too; see partition_idmp.go

	// Only the writer uses these.
	holding bool     // it holds the gate
	serial  *request // the last serial request that it has launched
}

// A retry is the state of a request that was redirected, or that the writer launches in place of the reader.
type retry struct {
	// Guarded by the pipeline's mutex.
	redirect *partition.Redirect // its answer; it is never done
	waits    bool                // it is in the list, and has yet to be launched

	guarded *request    // the serial request that it replaces, for which the reader waits
	tries   int         // requests that it replaces
	until   int64       // when it is given up; zero until it has been the first that is redirected
	begun   bool        // a request that it replaces has done a part of the write
	asked   *belief     // by which its ancestors were asked
	known   call.Result // their reply to the XADD, or why they have none; zero: they do not know it
}

// redirectIn returns the redirect that err is, or nil.
func redirectIn(err error) *partition.Redirect {
	r, _ := errors.AsType[*partition.Redirect](err)
	return r
}

// rerouted is the error of a serial request that has done nothing, and wants to be routed again by the newest layout of name.
func rerouted(name []byte) error { return &partition.Redirect{Layout: &partition.Layout{Name: name}} }

// noteRedirect reports whether err, or a reply to a job of q, is a redirect, and keeps it. The pipeline's mutex is held.
func (q *request) noteRedirect(err error) bool {
	r := redirectIn(err)
	for i := 0; r == nil && i < len(q.round); i++ {
		r = partition.RedirectIn(q.round[i].res.Reply)
	}
	if r == nil {
		return false
	}
	if q.retry == nil {
		q.retry = &retry{}
	}
	q.retry.redirect = r
	return true
}

// redirected reports whether q has got a redirect, and unlaunched whether it waits for its launch. The pipeline's mutex is held.
func (q *request) redirected() bool { return q.retry != nil && q.retry.redirect != nil }
func (q *request) unlaunched() bool { return q.retry != nil && q.retry.waits }

// needsRerouter reports whether the rerouter has to take the next step. p.mu is held.
func (p *pipeline) needsRerouter() bool {
	return p.head != nil && (p.head.redirected() || p.head.unlaunched())
}

// enter takes the gate for the reader, which is about to dispatch argv.
func (r *rerouter) enter(argv [][]byte) {
	r.gate.Lock()
	if r.deferring && !isXAdd(argv) {
		r.gate.Unlock()
		r.pipe.awaitAnswers()
		r.gate.Lock()
	}
	r.refresh()
}

// refresh takes the newest view, unless a request of an older one may be unanswered. The gate is held.
func (r *rerouter) refresh() {
	if newest := r.cache.newest.Load(); newest != r.view && r.pipe.isEmpty() {
		r.view = newest
	}
}

// sweep lets go of the view of an idle connection, so that old versions of the cache do not pile up.
func (r *rerouter) sweep() {
	if r.gate.TryLock() {
		defer r.gate.Unlock()
		r.refresh()
	}
}

// step serves the head of the pipeline, which is redirected or unlaunched. It runs in the writer.
func (r *rerouter) step(head *request) {
	if !r.holding {
		r.gate.Lock()
		r.holding = true
	}
	if head.retry.waits {
		r.launch()
	} else {
		r.replace(head)
	}
}

// reopen opens the gate once the reader may go on, or in any case if the connection has ended. It runs in the writer.
func (r *rerouter) reopen(ended bool) {
	if r.holding && (ended || r.waiting == 0 && (r.serial == nil || r.serial.done)) {
		r.holding, r.deferring, r.serial = false, false, nil
		r.gate.Unlock()
	}
}

// replace takes the steps 1 to 3. first is the first redirected request.
func (r *rerouter) replace(first *request) {
	p := r.pipe
	all := p.settle()
	if all == nil {
		return
	}
	failed := r.relearnAll(first, all)
	plan := planRedo(all)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mem.gathered = 0
	link := &p.head
	for i, q := range all {
		if p.dead {
			return
		}
		switch {
		case plan[i] == keepAnswer:
		case plan[i] == overtaken:
			r.renew(link, dispatch.ErrOvertaken)
		case q.redirected():
			r.renew(link, failed[string(q.retry.redirect.Layout.Name)])
		default:
			r.renew(link, nil)
		}
		if *link != nil {
			link = &(*link).next
		}
	}
}

// renew replaces the request to which link points. The fresh one waits for its launch, or ends with
// err if that is not nil. The pipeline's mutex is held.
func (r *rerouter) renew(link **request, err error) {
	if *link == r.serial {
		r.serial = nil
	}
	fresh := r.pipe.substitute(link)
	if err != nil {
		r.pipe.finish(fresh, nil, fanout.AfterChanges(fresh.retry.begun, err))
		return
	}
	fresh.retry.waits = true
	r.waiting++
}

// relearnAll asks for the layouts of the streams that have redirected one of all. It returns the errors for
// the names whose requests have to end.
func (r *rerouter) relearnAll(first *request, all []*request) map[string]error {
	p, failed := r.pipe, make(map[string]error)
	now := p.now()
	if first.retry.until == 0 {
		first.retry.until = now + int64(p.lim.Patience)
	}
	if now >= first.retry.until || !p.sleep(changePause(first.retry.tries), nil) {
		failed[string(first.retry.redirect.Layout.Name)] = errChanging
	}
	for _, q := range all {
		if !q.redirected() {
			continue
		}
		name := q.retry.redirect.Layout.Name
		if _, asked := failed[string(name)]; !asked {
			_, failed[string(name)] = first.relearn(name, now+int64(p.lim.Patience))
		}
	}
	return failed
}

// launch takes step 4.
func (r *rerouter) launch() {
	r.view = r.cache.newest.Load()
	batch := r.pipe.unlaunched()
	if adds, redirect := r.askForBatch(batch); redirect != nil {
		r.redirectAll(adds, redirect)
		r.replace(adds[0])
		return
	}
	for _, q := range batch {
		r.waiting--
		_, panicked := q.run(func() ([]byte, error) {
			if again := q.again; again != nil {
				q.again = nil
				again(q)
			} else {
				r.route(q, q.argv)
			}
			return nil, nil
		})
		if panicked != nil && q.retry.waits {
			r.pipe.addDone(q, nil, panicked)
		}
		if q.runsAlone() {
			r.serial = q
			return
		}
	}
}

// redirectAll gives one redirect to unlaunched requests, so that they share one wait for their stream.
func (r *rerouter) redirectAll(unlaunched []*request, redirect *partition.Redirect) {
	r.pipe.mu.Lock()
	defer r.pipe.mu.Unlock()
	for _, q := range unlaunched {
		q.retry.waits, q.retry.redirect = false, redirect
	}
	r.waiting -= len(unlaunched)
}

// settle waits until no job is under way, and returns the requests, or nil if the connection has ended. It runs in the writer.
func (p *pipeline) settle() (all []*request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.settling = true
	p.calls.Resume()
	for q := p.head; q != nil && !p.dead; {
		switch {
		case p.calls.Pending():
			p.calls.Flush()
		case q.done || q.serial != nil || q.redirected() || q.unlaunched():
			all, q = append(all, q), q.next
		default:
			p.work.Wait()
		}
	}
	if p.settling = false; p.dead {
		return nil
	}
	return all
}

// unlaunched returns the requests that wait for their launch, up to the first serial request that has yet to run.
func (p *pipeline) unlaunched() (batch []*request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for q := p.head; q != nil && (q.done || q.serial == nil); q = q.next {
		if q.unlaunched() {
			batch = append(batch, q)
		}
	}
	return batch
}

// substitute puts a fresh request for the same command in the place of the one to which link points. The old jobs cannot be
// used again, because a backend may still hold their calls. p.mu is held.
func (p *pipeline) substitute(link **request) *request {
	q, state := *link, retry{}
	if q.retry != nil {
		state = retry{guarded: q.retry.guarded, tries: q.retry.tries, until: q.retry.until, begun: q.retry.begun}
	}
	if q.serial != nil && state.tries == 0 {
		state.guarded = q
	}
	state.tries++
	state.begun = state.begun || q.wrote()
	fresh := &request{
		c: q.c, next: q.next, cmd: q.cmd, argv: q.argv, proto: q.proto, db: q.db, mute: q.mute, blocks: q.blocks, closes: q.closes, noTakes: q.noTakes, last: q.last,
		start: q.start, memory: q.memory, quota: q.quota, span: q.span, again: q.again, execReads: q.execReads, retry: &state,
	}
	if *link, q.next = fresh, nil; p.tail == q {
		p.tail = fresh
	}
	if p.turnOf == q {
		p.turnOf = fresh
	}
	q.c.session.trail.Replace(q, fresh)
	delete(p.buffers, q)
	p.mem.outBytes -= q.outBytes()
	p.mem.report()
	return fresh
}

func (p *pipeline) isEmpty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.head == nil
}

// awaitAnswers holds the reader until all requests are done, or the connection has ended. None of them may block.
func (p *pipeline) awaitAnswers() { p.awaitAnswersTo(func(*command.Command) bool { return true }) }

// awaitAnswersTo is awaitAnswers for the requests of some commands. A request may have none.
func (p *pipeline) awaitAnswersTo(wanted func(*command.Command) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for q := p.head; q != nil && !p.dead; {
		if q.done || !wanted(q.cmd) {
			q = q.next
			continue
		}
		p.work.Signal()
		p.room.Wait()
		q = p.head
	}
}
