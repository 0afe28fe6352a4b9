package shard

import (
	"slices"

	"millrace/internal/kv"
)

// The stock of a queue is for its group, but a call may have no right to it. For example, a consumer gets nothing while it holds an
// entry's last delivery. Each record would serve that call in vain, and the calls behind it would never be served.
//
// So a call is set aside if it has found nothing, and is not ready although entries are left. The stock no longer counts for it.
// It ages instead: it is served when a look finds it ready, after a record has touched its key or after agePeriod.

// setAsideLocked sets those calls aside that the records just applied have served in vain. The stock of their queues is up to date.
func (w *waits) setAsideLocked() {
	for _, wt := range w.unfed {
		entriesLeft := slices.ContainsFunc(wt.queues, func(q *keyQueue) bool { return q.stock > 0 })
		if wt.state == waiterIdle && !wt.aside && entriesLeft && !w.views.readyNow(wt.blocked) {
			w.registry.setAside(wt)
			w.wake.Send()
		}
	}
	clear(w.unfed)
	w.unfed = w.unfed[:0]
}

// readyNow is ready for the goroutine that applies. After a failure it reports true, so that the command meets the failure.
func (vw *viewer) readyNow(b Blocked) (ready bool) {
	err := vw.cache.Read(func(v kv.Reader) (err error) { // see viewer.stock
		ready, err = vw.ready(v, vw.clock.now(), b)
		return err
	})
	return ready || err != nil
}
