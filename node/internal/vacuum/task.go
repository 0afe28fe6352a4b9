package vacuum

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"millrace/admin"
	"millrace/internal/base/wake"
)

// task runs one kind of work on request, one run at a time. A run that is under way may have passed the data of a later request, so
// all requests that come meanwhile share the next run. Any goroutine may use a task.
type task struct {
	prefix string // of its tickets, which no other task and no later process takes for its own
	asked  wake.Signal

	mu                   sync.Mutex
	wanted, begun, ended uint64       // numbers of runs; guarded by mu, as all below
	progress             admin.Vacuum // of the run under way
	beganAt              time.Time    // of that run
	warning              string       // of that run
	last                 outcome
}

// outcome is the end of a run.
type outcome struct {
	err       error
	warning   string
	rewritten uint64 // bytes
	at        time.Time
	took      time.Duration
}

func newTask(node string) *task {
	return &task{prefix: node + ":" + rand.Text()[:8] + ":", asked: wake.NewSignal()}
}

// nodeOf returns the node that has made a ticket.
func nodeOf(ticket string) string {
	node, _, _ := strings.Cut(ticket, ":")
	return node
}

// serve runs work for the requests until ctx ends. work returns the bytes that it has rewritten.
func (t *task) serve(ctx context.Context, work func(context.Context) (uint64, error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.asked:
		}
		if t.begin() {
			t.end(work(ctx))
		}
	}
}

// begin reports whether a run is wanted, and counts it as begun.
func (t *task) begin() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.begun == t.wanted {
		return false
	}
	t.begun, t.beganAt, t.progress = t.wanted, time.Now(), admin.Vacuum{Stage: "starting"}
	t.warning = ""
	return true
}

func (t *task) end(rewritten uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended, t.last = t.begun, outcome{err, t.warning, rewritten, time.Now(), time.Since(t.beganAt)}
}

// request returns the ticket of a run that has not begun yet.
func (t *task) request() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.wanted = t.begun + 1
	t.asked.Send()
	return fmt.Sprint(t.prefix, t.wanted)
}

// report notes how far the run under way is.
func (t *task) report(stage string, done, total uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.progress = admin.Vacuum{Stage: stage, Done: done, Total: total}
}

// warn gives the outcome of the run under way a warning, unless text is empty. It reports whether that is the first one.
func (t *task) warn(text string) (isFirst bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.warning != "" || text == "" {
		return false
	}
	t.warning = text
	return true
}

// status returns the state of the run with a ticket, and false if the ticket is not from t. The outcome of a later run stands for
// that of an earlier one, whose work it has repeated.
func (t *task) status(ticket string) (admin.Vacuum, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	number, ours := strings.CutPrefix(ticket, t.prefix)
	run, err := strconv.ParseUint(number, 10, 64)
	if !ours || err != nil || run == 0 || run > t.wanted {
		return admin.Vacuum{}, false
	}
	v := admin.Vacuum{State: admin.VacuumRunning, Stage: "starting"}
	switch {
	case run <= t.ended && t.last.err != nil:
		v = admin.Vacuum{State: admin.VacuumFailed, Error: t.last.err.Error(), Warning: t.last.warning}
	case run <= t.ended:
		v = admin.Vacuum{State: admin.VacuumDone, RewrittenBytes: t.last.rewritten, Warning: t.last.warning}
	case t.begun > t.ended:
		v.Stage, v.Done, v.Total = t.progress.Stage, t.progress.Done, t.progress.Total
		if run > t.begun {
			v.Stage += " (of an earlier vacuum)"
		}
	}
	v.Ticket = ticket
	return v, true
}

// activity is what INFO shows of a task.
type activity struct {
	busy, queued bool      // a run is wanted or under way; another one waits behind that
	since        time.Time // when the run under way began; zero if there is none
	runs         uint64    // that have ended
	last         outcome
}

func (t *task) activity() activity {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := activity{busy: t.wanted > t.ended, queued: t.wanted > t.ended+1, runs: t.ended, last: t.last}
	if t.begun > t.ended {
		a.since = t.beganAt
	}
	return a
}
