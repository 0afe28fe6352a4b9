package books

import (
	"fmt"
	"slices"
	"time"

	"millrace/resp"
)

// worker is a consumer with a buffer: it may read again before it has finished its entries.
type worker struct {
	name  string
	group *groupBook
	held  []*entry
}

func (g *generator) anyWorker() *worker { return pick(g.dice, g.workers...) }

func (w *worker) readCommand(options string) string {
	if w.group.noAck {
		options += " NOACK"
	}
	return fmt.Sprintf("XREADGROUP GROUP %s %s %s STREAMS %s >", w.group.name, w.name, options, streamName)
}

func (g *generator) read(w *worker) {
	g.take(w, entriesIn(g.workerClient.do("%s", w.readCommand(fmt.Sprint("COUNT ", pick(g.dice, 1, 3, 10, 50))))))
}

// readBlocked lets a worker wait while the producer adds an entry.
func (g *generator) readBlocked() {
	w := g.anyWorker()
	line := w.readCommand("COUNT 5 BLOCK 300")
	var reply resp.Value
	failed := make(chan error, 1)
	go func() {
		var err error
		reply, err = g.workerClient.try(line)
		failed <- err
	}()
	time.Sleep(g.millis(0, 20))
	g.add("")
	if err := <-failed; err != nil {
		g.log.fail("%s: %v", line, err)
	}
	g.log.note("%s: %s", line, brief(reply))
	g.take(w, entriesIn(reply))
}

// entriesIn returns the entries in a reply of XREADGROUP.
func entriesIn(reply resp.Value) []resp.Value {
	if reply.IsNull() {
		return nil
	}
	return reply.Elems[0].Elems[1].Elems
}

// take gives w the entries of a reply. It acknowledges those at once that are pending although they were deleted.
func (g *generator) take(w *worker, rows []resp.Value) {
	for _, row := range rows {
		if row.Elems[1].IsNull() {
			g.workerClient.do("XACK %s %s %s", streamName, w.group.name, row.Elems[0].Str)
			continue
		}
		e := g.ledger.recognize(row)
		g.ledger.delivered(w.group, e)
		if !w.group.noAck && !slices.Contains(w.held, e) {
			w.held = append(w.held, e)
		}
	}
}

// finish lets a worker end some of its entries. Most succeed, some fail, and some are forgotten as in a crash.
func (g *generator) finish() {
	w := g.anyWorker()
	var succeeded, kept []*entry
	for _, e := range w.held {
		switch g.IntN(12) {
		case 0, 1:
			g.giveBack(w, e, pick(g.dice, "FAIL", "FAIL", "FAIL", "SILENT", "FATAL"))
		case 2:
			kept = append(kept, e)
		case 3:
			g.log.note("%s of %s forgets %v", w.name, w.group.name, e.id)
		default:
			succeeded = append(succeeded, e)
		}
	}
	g.acknowledge(w, succeeded)
	w.held = kept
}

func (g *generator) acknowledge(w *worker, entries []*entry) {
	if len(entries) == 0 {
		return
	}
	ids := ""
	for _, e := range entries {
		ids += " " + e.id.String()
		w.group.acknowledged(e)
	}
	g.workerClient.do("XACK %s %s %s", streamName, w.group.name, ids)
}

func (g *generator) giveBack(w *worker, e *entry, mode string) {
	a := w.group.accounts[e.n]
	a.rejected = a.rejected || mode == "FATAL"
	a.released = g.workerClient.do("XNACK %s %s %s IDS 1 %v", streamName, w.group.name, mode, e.id).Int == 1
}

// recover lets a worker read its history, or claim the entries of others.
func (g *generator) recover() {
	g.network.loseReply(0) // a claim whose reply is lost has used up a delivery, as in Redis
	w := g.anyWorker()
	if g.oneIn(2) {
		g.claim(w)
		return
	}
	g.take(w, entriesIn(g.workerClient.do("XREADGROUP GROUP %s %s STREAMS %s 0", w.group.name, w.name, streamName)))
}

func (g *generator) claim(w *worker) {
	if !w.group.noAck {
		g.take(w, g.workerClient.do("XAUTOCLAIM %s %s %s 100 0", streamName, w.group.name, w.name).Elems[1].Elems)
	}
}

// workOff lets w read and acknowledge until it gets nothing.
func (g *generator) workOff(w *worker) {
	if !w.group.retries() {
		g.claim(w)
	}
	for {
		g.acknowledge(w, w.held)
		w.held = nil
		rows := entriesIn(g.workerClient.ask("%s", w.readCommand("COUNT 100")))
		if len(rows) == 0 {
			return
		}
		g.log.note("%s of %s gets %s", w.name, w.group.name, brief(resp.Array(rows...)))
		g.take(w, rows)
	}
}
