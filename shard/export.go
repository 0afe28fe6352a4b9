package shard

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"millrace/internal/base/mutant"
	"millrace/internal/kv"
	"millrace/raftlog/disk"
	"millrace/shard/internal/format"
)

// errNothing says that the shard's state is empty: it does not even have an applied
// index.
var errNothing = errors.New("shard: no state to export")

// pieceBytes is the number of bytes of a snapshot that are handed on together, to the transport or to the disk.
const pieceBytes = 256 << 10

// export is the shard's state at one moment, which reads as a snapshot. It makes each table while that is read, and writes no file.
type export struct {
	*shared
	header format.SnapshotHeader
	bytes  int64            // that it reads as; an estimate unless measure was called
	it     *pebble.Iterator // keeps its view even when the range is replaced
	end    *End             // of a shard that was split; the keys may then be those of the heirs

	ctx    context.Context
	cancel context.CancelFunc
	out    *io.PipeReader // nil before the first Read
	making sync.WaitGroup
}

// newExport takes a view of the state, which costs next to nothing. Reading fails once ctx has ended.
func newExport(ctx context.Context, sh *shared) (*export, error) {
	it, err := sh.newIter()
	if err != nil {
		return nil, err
	}
	cfg := sh.cfg
	e := &export{shared: sh, it: it, end: sh.over.Load(), bytes: sh.stateBytes()}
	e.header = format.SnapshotHeader{Level: cfg.Level(), Shard: cfg.ID, FirstSlot: cfg.FirstSlot, LastSlot: cfg.LastSlot}
	if e.header.Applied, err = e.position(); err != nil {
		return nil, errors.Join(fmt.Errorf("export: %w", err), it.Close())
	}
	e.ctx, e.cancel = context.WithCancel(ctx)
	return e, nil
}

func (e *export) position() (format.Position, error) {
	if e.end != nil {
		return format.Position{Index: e.end.Index, Term: e.end.Term, Shard: e.cfg.ID}, nil
	}
	if !e.it.SeekGE(e.appliedKey) || !bytes.Equal(e.it.Key(), e.appliedKey) {
		return format.Position{}, errors.Join(errNothing, e.it.Error())
	}
	v, err := e.it.ValueAndErr()
	if err != nil {
		return format.Position{}, err
	}
	return format.DecodePosition(v)
}

// measure makes all tables once without keeping them, so that the header can list them. It comes before the first Read.
func (e *export) measure() (err error) {
	if e.header.Files, err = e.write(io.Discard); err != nil {
		return fmt.Errorf("export: %w", err)
	}
	e.bytes = int64(e.header.Len()) + e.header.ContentBytes()
	return nil
}

// crowds reports whether the disk is nearly full, and views keep more files than an ordinary log has. These are files
// of all shards that compactions have replaced.
func (e *export) crowds() bool {
	if !e.cfg.Scarce() {
		return false
	}
	m := e.cfg.State.Metrics()
	return int64(m.Table.ZombieSize+m.BlobFiles.ZombieSize) > e.cfg.Limits.LogBytes
}

// Read implements io.Reader.
func (e *export) Read(b []byte) (int, error) {
	if e.out == nil {
		var in *io.PipeWriter
		e.out, in = io.Pipe()
		e.making.Go(func() {
			_, err := e.write(in)
			in.CloseWithError(err)
		})
	}
	return e.out.Read(b)
}

// Close implements io.Closer.
func (e *export) Close() error {
	e.cancel()
	if e.out != nil {
		_ = e.out.Close() // never fails
	}
	e.making.Wait()
	return e.it.Close()
}

// write writes the snapshot, and returns the description of its tables.
func (e *export) write(to io.Writer) ([]format.SnapshotFile, error) {
	buffered := bufio.NewWriterSize(to, pieceBytes)
	out, err := format.NewSnapshotWriter(buffered, &e.header)
	if err != nil {
		return nil, err
	}
	tables := tableWriter{out: out, tableBytes: e.cfg.Limits.TableBytes}
	if e.end != nil { // the end of the log, and no other key; see end.go
		err = tables.set(kv.SystemKey(e.cfg.FirstSlot, kv.SystemEnd), format.EncodeEnd(e.cfg.ID, e.end))
	} else {
		err = e.writeKeys(&tables)
	}
	if err := errors.Join(err, tables.finish()); err != nil {
		return nil, err
	}
	if err := out.End(); err != nil {
		return nil, err
	}
	return out.Files, buffered.Flush()
}

func (e *export) writeKeys(to *tableWriter) error {
	for ok := e.it.First(); ok; ok = e.it.Next() {
		if err := e.ctx.Err(); err != nil { // Pebble reports a failed write only at the end of the table
			return err
		}
		if mutant.SnapshotWithoutPending && e.cfg.Machine.IsPending(e.it.Key()) {
			continue
		}
		v, err := e.it.ValueAndErr()
		if err != nil {
			return err
		}
		if err := to.set(e.it.Key(), v); err != nil {
			return err
		}
	}
	return e.it.Error()
}

// tableWriter cuts keys into tables. These hold their values themselves, and have the format of level 2 at every level,
// because the node that receives them may not have raised its state yet.
type tableWriter struct {
	out        *format.SnapshotWriter
	tableBytes uint64
	table      *sstable.Writer // nil between tables
}

func (t *tableWriter) set(key, value []byte) error {
	if t.table == nil {
		t.table = sstable.NewWriter(streamedTable{t.out}, sstable.WriterOptions{TableFormat: disk.Format.MaxTableFormat()})
	}
	if err := t.table.Set(key, value); err != nil {
		return err
	}
	if t.table.Raw().EstimatedSize() >= t.tableBytes {
		return t.finish()
	}
	return nil
}

// finish completes the present table, if there is one.
func (t *tableWriter) finish() error {
	table := t.table
	if table == nil {
		return nil
	}
	t.table = nil
	return table.Close()
}

// streamedTable is the objstorage.Writable of a table in a snapshot.
type streamedTable struct{ out *format.SnapshotWriter }

func (s streamedTable) Write(p []byte) error {
	_, err := s.out.Write(p)
	return err
}

func (s streamedTable) Finish() error { return s.out.EndTable() }
func (streamedTable) Abort()          {}
