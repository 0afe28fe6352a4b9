package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"millrace/test/chaos/check"
)

const (
	large = 0 // the number of the large stream; the small ones count from 1

	largeValueBytes = 4 << 10
	smallValueBytes = 1 << 10
	smallEntries    = 16 // of each small stream, before the steady writes begin
)

func keyOf(streamNo int) string {
	if streamNo == large {
		return "large"
	}
	return fmt.Sprint("small:", streamNo)
}

func valueBytes(streamNo int) int {
	if streamNo == large {
		return largeValueBytes
	}
	return smallValueBytes
}

// write names one XADD: the serial counts the XADDs of its stream from 0. No XADD is ever repeated.
type write struct{ streamNo, serial int }

// outcome is the client's knowledge about a write.
type outcome uint8

const (
	inDoubt          outcome = iota // the entry may exist, with any ID
	refused                         // it must not exist
	acked                           // it must exist, with its ID
	ackedAfterBackup                // the same, but the last backup may lack it
)

// ledger knows the outcome and the ID of each write. It keeps no values, because they follow from the seed.
// Any goroutine may call its methods.
type ledger struct {
	seed       uint64
	ackedBytes atomic.Int64 // keys and values of all acknowledged writes

	mu          sync.Mutex // guards the fields below
	streams     []history
	counts      [ackedAfterBackup + 1]int // of the settled writes, by outcome
	backupBegun bool
}

// history has the writes of one stream, by serial.
type history struct {
	outcomes []outcome
	ids      []check.ID
	minID    check.ID // the entries below it were trimmed
}

func newLedger(seed uint64, smallStreams int) *ledger {
	return &ledger{seed: seed, streams: make([]history, 1+smallStreams)}
}

// value returns the value of a write: its serial in eight bytes, and then bytes that do not compress.
func (l *ledger) value(w write) []byte {
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[0:], l.seed)
	binary.BigEndian.PutUint64(seed[8:], uint64(w.streamNo))
	binary.BigEndian.PutUint64(seed[16:], uint64(w.serial))
	v := make([]byte, valueBytes(w.streamNo))
	binary.BigEndian.PutUint64(v, uint64(w.serial))
	_, _ = rand.NewChaCha8(seed).Read(v[8:]) // it never fails
	return v
}

// begin returns the next write of a stream, which is in doubt until it is settled.
func (l *ledger) begin(streamNo int) write {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &l.streams[streamNo]
	h.outcomes = append(h.outcomes, inDoubt)
	h.ids = append(h.ids, check.ID{})
	return write{streamNo, len(h.ids) - 1}
}

// settle notes the outcome of a write, and the ID of an acknowledged one.
func (l *ledger) settle(w write, o outcome, id check.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counts[o]++
	if o == acked {
		l.ackedBytes.Add(int64(len(keyOf(w.streamNo)) + valueBytes(w.streamNo)))
		if l.backupBegun {
			o = ackedAfterBackup
		}
	}
	h := &l.streams[w.streamNo]
	h.outcomes[w.serial], h.ids[w.serial] = o, id
}

// beginBackup notes that the backup which will be restored must have all writes that are acknowledged by now.
func (l *ledger) beginBackup() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.backupBegun = true
}

// deleteOne returns the ID of an entry in the middle of the large stream. From now on, that entry must not exist.
func (l *ledger) deleteOne() check.ID {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &l.streams[large]
	serial := len(h.ids) / 2
	serial += max(0, slices.Index(h.outcomes[serial:], acked))
	h.outcomes[serial] = refused
	return h.ids[serial]
}

// trimHalf returns the ID of a write in the middle of the large stream. From now on, no entry below that ID may exist.
// The number of these entries lies between least and most, because writes in doubt may be among them.
func (l *ledger) trimHalf() (minID check.ID, least, most int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &l.streams[large]
	middle := len(h.ids) / 2
	h.minID = h.ids[middle+max(0, slices.Index(h.outcomes[middle:], acked))]
	var doubtful int64
	for serial, o := range h.outcomes {
		if o == inDoubt {
			doubtful++
		} else if o == acked && h.ids[serial].Less(h.minID) {
			least++
		}
	}
	return h.minID, least, least + doubtful
}

func (l *ledger) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("%d writes were acknowledged, %d refused, and %d stayed in doubt", l.counts[acked], l.counts[refused], l.counts[inDoubt])
}

// audit compares the entries of one stream with its writes. The writers must have ended.
type audit struct {
	ledger   *ledger
	streamNo int
	history
	seen []bool // by serial
	last check.ID
}

func (l *ledger) audit(streamNo int) *audit {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.streams[streamNo]
	return &audit{ledger: l, streamNo: streamNo, history: h, seen: make([]bool, len(h.ids))}
}

// entry checks the next entry of the stream.
func (a *audit) entry(id check.ID, value []byte) error {
	wrong := func(why string) error { return fmt.Errorf("wrong entry: %v of %s %s", id, keyOf(a.streamNo), why) }
	if len(value) < 8 || binary.BigEndian.Uint64(value) >= uint64(len(a.ids)) {
		return wrong("has a value that was never written")
	}
	serial := int(binary.BigEndian.Uint64(value))
	switch {
	case !bytes.Equal(value, a.ledger.value(write{a.streamNo, serial})):
		return wrong("has an altered value")
	case !a.last.Less(id):
		return wrong(fmt.Sprint("follows ", a.last))
	case id.Less(a.minID):
		return wrong("was trimmed")
	case a.seen[serial]:
		return wrong("repeats an earlier entry")
	case a.outcomes[serial] == refused:
		return wrong("was refused")
	case a.outcomes[serial] != inDoubt && a.ids[serial] != id:
		return wrong(fmt.Sprint("was acknowledged as ", a.ids[serial]))
	}
	a.seen[serial], a.last = true, id
	return nil
}

// end checks that no entry was missing. A restored cluster may lack the writes since the backup began.
func (a *audit) end(restored bool) error {
	var lost []check.ID
	for serial, o := range a.outcomes {
		promised := o == acked || (o == ackedAfterBackup && !restored)
		trimmed := a.ids[serial].Less(a.minID)
		if promised && !trimmed && !a.seen[serial] {
			lost = append(lost, a.ids[serial])
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("lost entries: %s lacks %d that were acknowledged, first %v", keyOf(a.streamNo), len(lost), lost[0])
	}
	return nil
}
