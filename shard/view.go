package shard

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/base/mutant"
	"millrace/internal/base/replybuf"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/raftlog/disk"
	"millrace/resp"
)

// viewer runs the methods of the machine that read, on views of the state. It is where
// their failures end: a panic, or a value that contradicts itself, becomes an error of the one
// call. A read error of the disk becomes this node's end.
type viewer struct {
	*shared
	pool  *pool
	large sync.WaitGroup // large reads that wait or run, and reads that wait for cold blocks
	trail trail
	last  atomic.Pointer[notes]
}

// notes are what the machine has decoded on a view. A later view of the same state gets them.
type notes struct {
	applied []byte // the value of appliedKey in the view
	decoded any
}

func newViewer(sh *shared) *viewer {
	return &viewer{shared: sh, pool: newPool(sh.cfg.Limits.Readers)}
}

// run runs job soon, beside at most Limits.Readers - 1 others.
func (vw *viewer) run(job func()) { vw.pool.run(job) }

// wait returns once all jobs are done.
func (vw *viewer) wait() {
	vw.pool.wait()
	vw.large.Wait() // only jobs of the pool, and these reads themselves, add to them
	vw.pool.wait()  // they may have started passes
}

// view calls f with a view of the state and the shard's time.
func (vw *viewer) view(f func(v kv.Reader, nowMS int64)) {
	vw.fence.RLock()
	defer vw.fence.RUnlock()
	start := vw.watch.now()
	snap, err := vw.newView()
	if err != nil {
		vw.fatal(fmt.Errorf("shard %d: %w", vw.cfg.ID, err))
		f(failedView{err}, vw.clock.now())
		return
	}
	defer snap.Close()
	n := vw.notesOn(snap.R)
	snap.Decoded = &n.decoded
	f(snap, vw.clock.now())
	vw.last.Store(n)
	vw.meter.worked(vw.watch.now() - start)
}

// failedView stands for a view that could not be taken.
type failedView struct{ err error }

func (v failedView) Get([]byte) ([]byte, bool, error)      { return nil, false, v.err }
func (v failedView) Iter(_, _ []byte) (kv.Iterator, error) { return nil, v.err }

// notesOn returns the notes of an earlier view if no record was applied between the two, or else
// empty ones. The position in the state tells, because each record changes it.
func (vw *viewer) notesOn(snap pebble.Reader) *notes {
	applied, closer, err := snap.Get(vw.appliedKey)
	if err != nil { // nothing was applied yet, or the command meets the same error
		return new(notes)
	}
	defer closer.Close()
	n := vw.last.Swap(nil)
	if n == nil || !bytes.Equal(n.applied, applied) && !mutant.NotesOutlive {
		n = &notes{applied: bytes.Clone(applied)}
	}
	return n
}

// forget drops the notes on v, because a command that panicked may have left them half written.
func forget(v kv.Reader) {
	if at, ok := v.(kv.Noter); ok && at.Notes() != nil {
		*at.Notes() = nil
	}
}

// read runs a command that only reads, or those of an EXEC, on the view v. The reply may take so
// many bytes of memory as within says; lists and taken are as in Querier. If a command fails, the reply is an
// error.
func (vw *viewer) read(v kv.Reader, nowMS int64, cmds [][][]byte, multi bool, within int, lists *replybuf.Builder) (val resp.Value, taken int, err error) {
	defer vw.survive(&err, func() {
		forget(v)
		val, taken, err = resp.Err("ERR internal error"), 0, nil
	})
	if vw.over.Load() != nil { // the view may show writes of the heirs
		return val, 0, call.ErrMoved
	}
	replies, refusal, taken, err := vw.cfg.Machine.ReadWithin(v, nowMS, cmds, within, lists)
	if err != nil || taken == math.MaxInt {
		return resp.Value{}, taken, err
	}
	return replyOf(multi, replies, refusal), taken, nil
}

// replyOf returns the reply of a call: the refusal of the whole call if there is one,
// otherwise the replies of its commands. Those of an EXEC are one array.
func replyOf(multi bool, replies []resp.Value, refusal *resp.Value) resp.Value {
	switch {
	case refusal != nil:
		return *refusal
	case multi:
		return resp.Array(replies...)
	}
	return replies[0]
}

// readWaited is read for a blocked command that the machine has found ready.
func (vw *viewer) readWaited(v kv.Reader, nowMS int64, b Blocked, lists *replybuf.Builder) (val resp.Value, err error) {
	defer vw.survive(&err, func() {
		forget(v)
		val, err = resp.Err("ERR internal error"), nil
	})
	if vw.over.Load() != nil { // the view may show writes of the heirs
		return val, call.ErrMoved
	}
	return b.Read(v, nowMS, lists)
}

// ready asks whether a blocked command would answer something. A command that fails is
// refused, because proposing it would halt every replica.
func (vw *viewer) ready(v kv.Reader, nowMS int64, b Blocked) (ready bool, err error) {
	defer vw.survive(&err, func() {
		forget(v)
		ready, err = false, call.ErrStopping
	})
	if vw.over.Load() != nil { // the view may show writes of the heirs
		return false, call.ErrMoved
	}
	return b.Ready(v, nowMS)
}

// stock asks how many entries wait for a group. The goroutine that applies calls it.
func (vw *viewer) stock(key, group string) (n int) {
	var err error
	defer vw.survive(&err, func() { n = 0 })
	err = vw.cache.Read(func(v kv.Reader) (err error) { // the caller holds the mutex of the waits, and a view may wait for the disk
		n, err = vw.cfg.Machine.Stock(v, vw.clock.now(), []byte(key), group)
		return err
	})
	if missIn(err) != nil { // the command of a call will miss too, and have the block loaded
		return max(n, 1)
	}
	return n
}

// due asks the machine for the command that is due. After a failure the next tick asks
// again.
func (vw *viewer) due(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	defer vw.survive(&err, func() { argv, againMS, err = nil, 0, call.ErrStopping })
	return vw.cfg.Machine.Due(v, nowMS)
}

// overdue is due for leases.
func (vw *viewer) overdue(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	defer vw.survive(&err, func() { argv, againMS, err = nil, 0, call.ErrStopping })
	return vw.cfg.Machine.Overdue(v, nowMS)
}

// survive, deferred, ends a read that has panicked or has returned the error in err. A failure of the
// disk is reported as fatal, and err becomes a refusal of the call. For all else, which is a bug,
// then sets the results: otherwise a client could end one node after another by reading the same
// key. The miss of a cold block is no failure.
func (vw *viewer) survive(err *error, then func()) {
	switch p := recover(); {
	case p != nil:
		vw.cfg.Logger.Error("a read panicked", "shard", vw.cfg.ID, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		then()
	case *err == nil || errors.Is(*err, call.ErrMoved) || missIn(*err) != nil:
	case ofDisk(*err):
		vw.fatal(fmt.Errorf("shard %d: read: %w", vw.cfg.ID, *err))
		*err = errors.Join(call.ErrStopping, *err)
	default:
		vw.cfg.Logger.Error("a read failed", "shard", vw.cfg.ID, "error", *err)
		then()
	}
}

// ofDisk reports whether err comes from the disk or from the database on it, and not from the
// machine.
func ofDisk(err error) bool {
	_, system := errors.AsType[syscall.Errno](err)
	return system || disk.Classify(err) != disk.Failing || errors.Is(err, pebble.ErrClosed)
}
