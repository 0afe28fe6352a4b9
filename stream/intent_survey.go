package stream

import (
	"encoding/binary"

	"millrace/command"
	"millrace/internal/format/intent"
	"millrace/kv"
	"millrace/resp"
)

// The reads with which couriers find their work.

const (
	// abandonedMS is the age from which the leader drives an intent, because its router may be gone.
	abandonedMS = 1000
	// keepReceiptsMS is the age up to which an intent keeps its receipts, so that a slow router still gets its replies.
	keepReceiptsMS = 30_000
	// maxAbandoned bounds the IDs in an answer of _ABANDONED.
	maxAbandoned = 64
)

// _ROOM: see intent.CmdRoom. The node looks at the disks.
var roomCmd = Command{
	Command: intentCommand("_room", command.ReadOnly|command.DenyOOM, "Answers if the shard has a leader with room."),
	Run: intentStep(func(tx *Tx, _ uint16, _ []byte, _ [][]byte) (resp.Value, error) {
		return tx.answer(intent.Done, nil), nil
	}).run,
}

// _ABANDONED: see intent.CmdAbandoned.
var abandonedCmd = Command{
	Command: intentCommand("_abandoned", command.ReadOnly, "Lists the intents that no router drives."),
	Run:     intentStep(runAbandoned).run,
}

func runAbandoned(tx *Tx, _ uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	after, err := intent.DecodeID(payload)
	if err != nil && len(payload) > 0 {
		return errIntentWords, nil
	}
	if load, _, err := tx.intentLoad(); err != nil || load.open == 0 {
		return tx.answer(intent.Done, nil), err
	}
	var ids []intent.ID
	err = tx.eachLedger(func(home uint16, l *ledger) (bool, error) {
		if l.open == 0 || home < after.Home {
			return true, nil
		}
		from := intent.ID{Home: home, Seq: l.low}
		if home == after.Home {
			from.Seq = max(from.Seq, after.Seq+1)
		}
		err := tx.scan(intentKey(from), kv.SystemKey(home, kv.SystemIntent+1), func(key, value []byte) (bool, error) {
			seq := binary.BigEndian.Uint64(key[systemRest:])
			if intent.IsUnattended(value) || intent.TimeOf(seq)+abandonedMS <= tx.NowMS {
				ids = append(ids, intent.ID{Home: home, Seq: seq})
			}
			return len(ids) < maxAbandoned, nil
		})
		return len(ids) < maxAbandoned, err
	})
	if len(ids) == maxAbandoned {
		return tx.answer(intent.More, intent.AppendIDs(nil, ids)), err
	}
	return tx.answer(intent.Done, intent.AppendIDs(nil, ids)), err
}

// _LOADINTENT: see intent.CmdLoad.
var loadIntentCmd = Command{
	Command: intentCommand("_loadintent", command.ReadOnly, "Answers an open intent."),
	Run: intentStep(func(tx *Tx, home uint16, payload []byte, _ [][]byte) (resp.Value, error) {
		id, err := intent.DecodeID(payload)
		if err != nil || id.Home != home {
			return errIntentWords, nil
		}
		encoded, open, err := tx.kv.Get(intentKey(id))
		if !open {
			return tx.answer(intent.Forgotten, nil), err
		}
		return tx.answer(intent.Done, encoded), err
	}).run,
}

// _FLOORS: see intent.CmdFloors. The time only lowers a floor. Otherwise a next leader with a slower clock could
// give an intent a number below it.
var floorsCmd = Command{
	Command: intentCommand("_floors", command.ReadOnly, "Answers below which numbers all intents have ended."),
	Run: intentStep(func(tx *Tx, _ uint16, _ []byte, _ [][]byte) (resp.Value, error) {
		var floors []byte
		err := tx.eachLedger(func(home uint16, l *ledger) (bool, error) {
			floors = intent.ID{Home: home, Seq: min(l.low, intent.FirstSeq(tx.NowMS-keepReceiptsMS))}.Append(floors)
			return true, nil
		})
		return tx.answer(intent.Done, floors), err
	}).run,
}

// _RECEIPTS: see intent.CmdReceipts. It looks at one account for each pair of sections at most.
var receiptsCmd = Command{
	Command: intentCommand("_receipts", command.ReadOnly, "Lists the sections that keep receipts, and for whom."),
	Run: intentStep(func(tx *Tx, _ uint16, _ []byte, _ [][]byte) (resp.Value, error) {
		pairs, err := tx.accountsWithReceipts()
		return tx.answer(intent.Done, intent.AppendIDs(nil, pairs)), err
	}).run,
}

func (tx *Tx) accountsWithReceipts() (pairs []intent.ID, err error) {
	_, used, err := tx.intentLoad()
	for slot := int(tx.firstSlot); used && err == nil && slot <= int(tx.lastSlot); slot = kv.NextSection(slot) {
		home := uint16(slot)
		err = tx.scan(kv.SystemKey(home, kv.SystemAccount), kv.SystemKey(home, kv.SystemAccount+1), func(key, value []byte) (bool, error) {
			var a account
			err := decodeCounts(key, value, a.fields())
			if a.floor < a.next {
				pairs = append(pairs, intent.ID{Home: home}, intent.ID{Home: binary.BigEndian.Uint16(key[systemRest:]), Seq: a.floor})
			}
			return true, err
		})
	}
	return pairs, err
}

// OpenIntents returns the number of open intents on a view, and the time of the oldest. It may run beside the owner of s.
func (s *State) OpenIntents(v kv.Reader) (open int, oldestMS int64, err error) {
	tx := &Tx{kv: v, firstSlot: s.firstSlot, lastSlot: s.lastSlot}
	load, _, err := tx.intentLoad()
	if err != nil || load.open == 0 {
		return 0, 0, err
	}
	err = tx.eachLedger(func(_ uint16, l *ledger) (bool, error) {
		if l.open > 0 {
			oldestMS = earliest(oldestMS, intent.TimeOf(l.low))
		}
		return true, nil
	})
	return int(load.open), oldestMS, err
}

// HasReceipts reports whether a view has any receipts. It may run beside the owner of s.
func (s *State) HasReceipts(v kv.Reader) (bool, error) {
	pairs, err := (&Tx{kv: v, firstSlot: s.firstSlot, lastSlot: s.lastSlot}).accountsWithReceipts()
	return len(pairs) > 0, err
}

// intentNews tells the node of Unattended intents, so that it need not poll for them.
type intentNews struct {
	unattended bool   // the batch has one; owned by the goroutine that applies
	wake       func() // nil: nobody listens
}

func (n *intentNews) committed() {
	if n.unattended && n.wake != nil {
		n.wake()
	}
	n.unattended = false
}

// OnUnattended makes s call wake after each commit of an Unattended intent. wake must not block. It is set before the first record.
func (s *State) OnUnattended(wake func()) { s.intents.wake = wake }
