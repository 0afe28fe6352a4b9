package shard

import (
	"fmt"
	"math"

	"github.com/hashicorp/raft"
)

// Raft reads up to maxAppendEntries records for each message to a follower, whatever their size. The endpoint sends
// only mostWindow bytes of them, so that one shard does not keep the others on the connection waiting.
// With records of 4 MiB, the leader would read 256 MiB to send 4 MiB. So Raft gets a stub
// in place of a large record, and the endpoint loads only the records that fit into the message.
//
// That is safe for a record that Raft has handed to the state machine. From then on, Raft only compares its term or sends it.

// logStub is the type of a stub, which has the index and the term of its record, and no data.
const logStub raft.LogType = math.MaxUint8

// stubBytes is the size from which a record has a stub. A whole message of smaller ones fits into mostWindow.
const stubBytes = mostWindow / maxAppendEntries

// stub makes l a stub and returns true if the record at index is large, and Raft has applied it.
func (w *watchedLog) stub(index uint64, l *raft.Log) bool {
	applied := w.applied.Load()
	if applied == nil || index > (*applied)() || w.RecordBytes(index) < stubBytes {
		return false
	}
	at, ok := w.epochs.at(index)
	if ok {
		*l = raft.Log{Index: index, Term: at.Term, Type: logStub}
	}
	return ok
}

// recordFraming is more than a transport adds to the data of a record.
const recordFraming = 128

// load cuts m before the record that would take it beyond mostWindow, but never before its first, and replaces the stubs with
// their records. Raft continues after the last record that is left in m. load fails if the log was truncated meanwhile;
// Raft then tries again, and sends a snapshot.
func (w *watchedLog) load(m *raft.AppendEntriesRequest) error {
	var bytes int64
	for i, l := range m.Entries {
		size := int64(len(l.Data))
		if l.Type == logStub {
			size = w.RecordBytes(l.Index)
		}
		if bytes += size + recordFraming; i > 0 && bytes > mostWindow {
			m.Entries = m.Entries[:i]
			break
		}
		if l.Type != logStub {
			continue
		}
		if err := w.LogStore.GetLog(l.Index, l); err != nil {
			return fmt.Errorf("load record %d: %w", l.Index, err)
		}
	}
	return nil
}
