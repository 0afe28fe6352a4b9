package streams

import (
	"encoding/binary"

	"millrace/internal/base/level"
)

// IDMPAUTO gives an entry the hash of its fields as its idempotent ID. Two reminders may have the same fields, so the ID of a
// delayed entry also has its option:
//
//	 0         16               17      25
//	+---------+----------------+-------+
//	| AutoIID | 'D': DELAY     | ms    |
//	|         | 'A': AT        | u64   |
//	+---------+----------------+-------+
//
// It has the value as it was given, and not the time at which the entry is due, because a repeat comes at a later clock.

// idempotentID returns the idempotent ID. With IDMPAUTO it is computed.
func (a *addArgs) idempotentID() []byte {
	if !a.autoIID || a.iid != nil {
		return a.iid
	}
	a.iid = AutoIID(a.words)
	if a.timedIID {
		option := byte('A')
		if a.delay.relative {
			option = 'D'
		}
		a.iid = binary.BigEndian.AppendUint64(append(a.iid, option), uint64(a.delay.ms))
	}
	return a.iid
}

// hasTimedIID reports whether DELAY or AT is a part of the idempotent ID. With the value 0, they change nothing.
func (a *addArgs) hasTimedIID(featureLevel uint8) bool {
	return a.autoIID && a.delay.ms > 0 && featureLevel >= level.AutoIDsHaveTimes
}

// peekUntimedIID finds the XADD that a repeats, if that was done before the upgrade was finalized. Its ID is only the hash,
// so its record has to show that it was for the same time.
func (tx *Tx) peekUntimedIID(h *Head, a *addArgs) (id ID, ok bool, err error) {
	rec, ok, err := tx.peekRecord(h, a.pid, AutoIID(a.words))
	if err != nil || !ok {
		return ID{}, false, err
	}
	dueMS := a.delay.dueMS(rec.recordedMS)
	if isTicket := rec.id.Seq&ticketMark != 0; isTicket {
		return rec.id, rec.id.MS == uint64(dueMS), nil
	}
	return rec.id, dueMS <= rec.recordedMS, nil // it was added at once, and so would a have been
}

// peekRecord is findIID without any change.
func (tx *Tx) peekRecord(h *Head, pid, iid []byte) (rec iidRecord, ok bool, err error) {
	if h.IDMP.IIDs == 0 {
		return rec, false, nil
	}
	v, found, err := tx.KV.Get(h.iidKey(keyOfText(pid), keyOfText(iid)))
	if err != nil || !found {
		return rec, false, err
	}
	rec, err = decodeIID(h, v)
	return rec, err == nil && !h.IDMP.expired(rec.recordedMS, tx.NowMS), err
}
