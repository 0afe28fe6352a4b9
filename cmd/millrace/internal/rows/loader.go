package rows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"millrace/admin"
	"millrace/resp"
)

const (
	// A batch ends at either of these bounds. A larger row is a batch by itself.
	maxBatchRows  = 1000
	maxBatchBytes = 128 << 10
)

// NewID returns the ID for the XADD of r.
func (r Row) NewID() string { return cmp.Or(r.ID, "*") }

// Loader adds rows to a stream in order, with one batch in flight.
//
// A batch is a transaction. In a plain pipeline, a busy node could refuse one XADD and take the next, which would leave a
// gap in the stream. The first batch has one row, and each further one twice as many, so a stream that takes no entry at
// all refuses a single one. If the connection reconnects, the load outlasts the restart of a node; see sender.
type Loader struct {
	sender  sender
	onAdded func(ids []string) error
	note    func(text string)

	queue      []Row // not yet added
	queueBytes int
	lastID     string // of the newest row
	batchRows  int    // of the next batch, at most
	singly     bool   // the user may not run transactions
	added      int64
	broken     bool  // see Unbroken
	err        error // the first one, which ends the load
}

// NewLoader returns a Loader for the stream key. onAdded gets the IDs of each batch, and note gets remarks for the user.
func NewLoader(c *admin.Conn, key string, onAdded func(ids []string) error, note func(text string)) *Loader {
	return &Loader{sender: sender{conn: c, key: key, producer: newProducer()}, onAdded: onAdded, note: note, batchRows: 1}
}

// Added returns the number of rows that are known to be in the stream.
func (l *Loader) Added() int64 { return l.added }

// Unbroken reports whether the stream has got exactly the first Added rows: none is in doubt, and none follows a refused one.
func (l *Loader) Unbroken() bool { return !l.broken }

// Add queues a row, and flushes the queue where a batch ends.
func (l *Loader) Add(ctx context.Context, row Row) error {
	size := len(l.sender.key) + row.Size()
	// The stream may well refuse an ID that does not rise. Such a row goes alone, so that no later one is added without it.
	alone := row.ID != "" && (l.lastID == "" || admin.CompareIDs(row.ID, l.lastID) <= 0)
	if alone || len(l.queue) == maxBatchRows || l.queueBytes+size > maxBatchBytes {
		if err := l.Flush(ctx); err != nil {
			return err
		}
	}
	l.queue, l.queueBytes, l.lastID = append(l.queue, row), l.queueBytes+size, row.ID
	if alone {
		return l.Flush(ctx)
	}
	return l.err
}

// Flush adds the queued rows. An error names their lines, and wraps admin.ErrInDoubt if they may have been added.
// After an error, Flush sends nothing and returns that error again.
func (l *Loader) Flush(ctx context.Context) error {
	for rest := l.queue; len(rest) > 0 && l.err == nil; {
		if l.err = ctx.Err(); l.err != nil {
			break
		}
		batch := rest[:min(len(rest), l.batchRows)]
		replies, err := l.sender.send(batch)
		switch {
		case err == nil:
			rest, l.err = rest[len(replies):], l.settle(batch, replies)
			if !l.singly {
				l.batchRows = min(2*l.batchRows, maxBatchRows)
			}
		case errors.Is(err, admin.ErrInDoubt):
			l.broken = true
			l.err = fmt.Errorf("%s: %w", describe(batch, true), err)
		case errors.Is(err, errContended): // the next try goes without WATCH
		case len(batch) > 1 && admin.Refused(err, "NOPERM", "EXECABORT"):
			// A row that is sent alone either passes, or gets the refusal that is its own.
			if l.batchRows = 1; strings.Contains(err.Error(), "NOPERM") {
				l.singly = true
				l.note("this user may not run MULTI and EXEC, so the entries are added one at a time, which is slower")
			}
		default:
			l.err = fmt.Errorf("%s: %w", describe(batch, false), err)
		}
	}
	clear(l.queue)
	l.queue, l.queueBytes = l.queue[:0], 0
	return l.err
}

// describe names a batch that has failed.
func describe(batch []Row, inDoubt bool) string {
	if len(batch) == 1 {
		return fmt.Sprint("line ", batch[0].Line)
	}
	entries := fmt.Sprintf("the %s of lines %d to %d", admin.Counted(int64(len(batch)), "entry"), batch[0].Line, batch[len(batch)-1].Line)
	if inDoubt {
		return "either all or none of " + entries + " were added"
	}
	return entries + " were not added"
}

// settle counts the added rows of a batch, and returns the refusal of the first other one, as when the stream has become full.
func (l *Loader) settle(batch []Row, replies []resp.Value) (err error) {
	ids, behind := make([]string, 0, len(batch)), int64(0)
	for i, v := range replies {
		switch {
		case !v.IsErr():
			if ids = append(ids, admin.Plain(v)); err != nil {
				behind++
			}
		case err == nil:
			err = fmt.Errorf("line %d: %w", batch[i].Line, admin.Refusal(v.Str))
		}
	}
	if l.broken = behind > 0; l.broken {
		err = fmt.Errorf("%w (the count includes %s from later lines, up to line %d)", err, admin.Counted(behind, "entry"), batch[len(batch)-1].Line)
	}
	l.added += int64(len(ids))
	return errors.Join(err, l.onAdded(ids))
}
