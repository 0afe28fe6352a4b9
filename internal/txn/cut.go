package txn

import (
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
)

// A backup must never hold a step without its cause, so a step may not run at an earlier time than its cause. But a shard's time
// does not go back by itself. If all clocks were an hour ahead for a moment, a shard that wrote a record then stays ahead for an hour, and the others
// must not follow it, because their keys would expire.
//
// So the protocol uses a second time, the cut time: the earliest moment whose backup holds the shard's present state. It is the
// shard's time, unless a record with a later cause has raised it, or the shard's time was reset. That happens only from level 4 on.

// RaisedCutTime returns the highest value of [RaiseCutTime] in the shard that begins with firstSlot, or zero.
func RaisedCutTime(r kv.Reader, firstSlot uint16) (ms int64, err error) {
	var stored uint64
	_, err = loadCounts(r, kv.SystemKey(firstSlot, kv.SystemCutTime), []*uint64{&stored})
	return int64(stored), err
}

// RaiseCutTime notes that backups of moments before ms end before the present record.
func RaiseCutTime(b kv.Batch, firstSlot uint16, ms int64) error {
	stored, err := RaisedCutTime(b, firstSlot)
	if err != nil || ms <= stored {
		return err
	}
	return b.Set(kv.SystemKey(firstSlot, kv.SystemCutTime), encodeCounts([]*uint64{new(uint64(ms))}))
}

// CutTime returns the cut time at the call of tx.
func CutTime(tx *keyspace.Tx) (ms int64, err error) {
	ms, err = RaisedCutTime(tx.KV, tx.FirstSlot)
	return max(ms, tx.NowMS), err
}

// withTime returns an answer with its time raised to ms, and any other reply as it is.
func withTime(reply resp.Value, ms int64) resp.Value {
	a, err := intent.AnswerIn(reply)
	if err != nil || a.NowMS >= ms {
		return reply
	}
	a.NowMS = ms
	return a.Value()
}
