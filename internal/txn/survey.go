package txn

import (
	"encoding/binary"

	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The reads with which couriers find their work.

const (
	// abandonedMS is the age from which the leader drives an intent, because its router may be gone.
	abandonedMS = 1000
	// keepReceiptsMS is the age up to which an intent keeps its receipts, so that a slow router still gets its replies.
	keepReceiptsMS = 30_000
	// keepReceipts is the number of a section's last intents that keep their receipts while the shard's time stands still.
	keepReceipts = 32 << 10
	// maxAbandoned bounds the IDs in an answer of _ABANDONED.
	maxAbandoned = 64
	// maxAbandonedBytes ends that answer sooner if its intents are large, because the courier holds all of them at once.
	maxAbandonedBytes = 1 << 20
)

// _ROOM: see intent.CmdRoom. The node looks at the disks.
var roomCmd = keyspace.Command{
	Command: describe("_room", command.ReadOnly|command.DenyOOM, "Answers if the shard has a leader with room."),
	Run: handler(func(tx *keyspace.Tx, _ uint16, _ []byte, _ [][]byte) (resp.Value, error) {
		return answer(tx, intent.Done, nil), nil
	}).run,
}

// _ABANDONED: see intent.CmdAbandoned.
var abandonedCmd = keyspace.Command{
	Command: describe("_abandoned", command.ReadOnly, "Lists the intents that no router drives."),
	Run:     handler(runAbandoned).run,
}

func runAbandoned(tx *keyspace.Tx, _ uint16, payload []byte, args [][]byte) (resp.Value, error) {
	after, err := intent.DecodeID(payload)
	if err != nil && len(payload) > 0 {
		return errMalformed, nil
	}
	all := len(args) > 0
	var ids []intent.ID
	bytes := 0
	hasRoom := func() bool { return len(ids) < maxAbandoned && bytes < maxAbandonedBytes }
	err = eachOpenLedger(tx, func(home uint16, l *ledger) (bool, error) {
		if home < after.Home {
			return true, nil
		}
		from := intent.ID{Home: home, Seq: l.low}
		if home == after.Home {
			from.Seq = max(from.Seq, after.Seq+1)
		}
		err := tx.Scan(intentKey(from), kv.SystemKey(home, kv.SystemIntent+1), func(key, value []byte) (bool, error) {
			seq := binary.BigEndian.Uint64(key[keyspace.SystemPrefixLen:])
			ageMS := tx.NowMS - intent.TimeOf(seq)
			// Numbers never go back, so after a reset of the shard's time they tell no age until the clocks have caught up.
			ageUnknown := ageMS < -abandonedMS
			if all || intent.IsUnattended(value) || ageMS >= abandonedMS || ageUnknown {
				ids = append(ids, intent.ID{Home: home, Seq: seq})
				bytes += len(value)
			}
			return hasRoom(), nil
		})
		return hasRoom(), err
	})
	if !hasRoom() {
		return answer(tx, intent.More, intent.AppendIDs(nil, ids)), err
	}
	return answer(tx, intent.Done, intent.AppendIDs(nil, ids)), err
}

// _LOADINTENT: see intent.CmdLoad.
var loadIntentCmd = keyspace.Command{
	Command: describe("_loadintent", command.ReadOnly, "Answers an open intent."),
	Run: handler(func(tx *keyspace.Tx, home uint16, payload []byte, _ [][]byte) (resp.Value, error) {
		id, err := intent.DecodeID(payload)
		if err != nil || id.Home != home {
			return errMalformed, nil
		}
		encoded, open, err := tx.KV.Get(intentKey(id))
		if !open {
			return answer(tx, intent.Forgotten, nil), err
		}
		return answer(tx, intent.Done, encoded), err
	}).run,
}

// _FLOORS: see intent.CmdFloors. The time only lowers a floor. Otherwise a next leader with a slower clock could
// give an intent a number below it.
var floorsCmd = keyspace.Command{
	Command: describe("_floors", command.ReadOnly, "Answers below which numbers all intents have ended."),
	Run: handler(func(tx *keyspace.Tx, _ uint16, _ []byte, _ [][]byte) (resp.Value, error) {
		var floors []byte
		err := eachLedger(tx, func(home uint16, l *ledger) (bool, error) {
			floors = intent.ID{Home: home, Seq: l.floor(tx.NowMS)}.Append(floors)
			return true, nil
		})
		return answer(tx, intent.Done, floors), err
	}).run,
}

// floor returns the Seq below which the intents of a section need no receipts.
func (l *ledger) floor(nowMS int64) uint64 {
	if l.low > intent.FirstSeq(nowMS)+keepReceipts { // so many in one millisecond
		return l.low - keepReceipts
	}
	return min(l.low, intent.FirstSeq(nowMS-keepReceiptsMS))
}

// _RECEIPTS: see intent.CmdReceipts. It looks at one account for each pair of sections at most.
var receiptsCmd = keyspace.Command{
	Command: describe("_receipts", command.ReadOnly, "Lists the sections that keep receipts, and for whom."),
	Run: handler(func(tx *keyspace.Tx, _ uint16, _ []byte, _ [][]byte) (resp.Value, error) {
		pairs, err := accountsWithReceipts(tx)
		return answer(tx, intent.Done, intent.AppendIDs(nil, pairs)), err
	}).run,
}

func accountsWithReceipts(tx *keyspace.Tx) (pairs []intent.ID, err error) {
	_, used, err := sumLedgers(tx)
	for slot := int(tx.FirstSlot); used && err == nil && slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		home := uint16(slot)
		err = tx.Scan(kv.SystemKey(home, kv.SystemAccount), kv.SystemKey(home, kv.SystemAccount+1), func(key, value []byte) (bool, error) {
			var a account
			err := decodeCounts(key, value, a.fields())
			if a.floor < a.next {
				pairs = append(pairs, intent.ID{Home: home}, intent.ID{Home: binary.BigEndian.Uint16(key[keyspace.SystemPrefixLen:]), Seq: a.floor})
			}
			return true, err
		})
	}
	return pairs, err
}

// eachOpenLedger is eachLedger for the sections with open intents. It reads no section after the last of them.
func eachOpenLedger(tx *keyspace.Tx, f func(home uint16, l *ledger) (bool, error)) error {
	open, err := CountOpen(tx)
	if err != nil || open == 0 {
		return err
	}
	return eachLedger(tx, func(home uint16, l *ledger) (bool, error) {
		if l.open == 0 {
			return true, nil
		}
		open -= int(l.open)
		more, err := f(home, l)
		return more && open > 0, err
	})
}

// CountOpen returns the number of open intents. It reads one record.
func CountOpen(tx *keyspace.Tx) (int, error) {
	sum, _, err := sumLedgers(tx)
	return int(sum.open), err
}

// Open returns the number of open intents, and the time of the oldest.
func Open(tx *keyspace.Tx) (open int, oldestMS int64, err error) {
	err = eachOpenLedger(tx, func(_ uint16, l *ledger) (bool, error) {
		open += int(l.open)
		oldestMS = keyspace.Earliest(oldestMS, intent.TimeOf(l.low))
		return true, nil
	})
	return open, oldestMS, err
}

// FirstOpen returns the oldest open intent of each section that has one.
func FirstOpen(tx *keyspace.Tx) (ids []intent.ID, err error) {
	err = eachLedger(tx, func(home uint16, l *ledger) (bool, error) {
		if l.open > 0 {
			ids = append(ids, intent.ID{Home: home, Seq: l.low})
		}
		return true, nil
	})
	return ids, err
}

// HasReceipts reports whether the shard keeps any receipts.
func HasReceipts(tx *keyspace.Tx) (bool, error) {
	pairs, err := accountsWithReceipts(tx)
	return len(pairs) > 0, err
}
