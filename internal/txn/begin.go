package txn

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The coordinator of an intent stores it, and deletes it when a courier says that all parts have run.

// Clients cannot begin more work while a shard has so many open intents, or so many bytes of them.
const (
	maxOpenIntents = 4096
	maxIntentBytes = 64 << 20
)

var (
	errOverloaded = resp.Err(fmt.Sprintf("OVERLOADED Too many transactions of this shard wait for other shards: it keeps %d, of %d MiB together. "+
		"The command was not done.", maxOpenIntents, maxIntentBytes>>20))
	errFullAtLevel3 = resp.Err("OVERLOADED Too many transactions of this shard wait for other shards. The command was not done.")
	errMalformed    = resp.Err("ERR the words of a command about intents are malformed, or meant for another shard")
)

// describe returns the description of a command of the protocol in package intent.
func describe(name string, flags command.Flags, summary string) command.Command {
	return command.Command{
		Name: name, Arity: -intent.HeadWords, Flags: flags | command.Internal, Group: "transactions", Level: level.CrossSlotTransactions, Summary: summary,
	}
}

// handler is the body of such a command. home is that of the section with the command's slot.
type handler func(tx *keyspace.Tx, home uint16, payload []byte, args [][]byte) (resp.Value, error)

// run checks the address of a command, and calls h if its time has come.
func (h handler) run(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	slot, causeMS, ok := intent.Address(argv)
	if !ok || !tx.HasSlot(slot) {
		return errMalformed, nil
	}
	cutMS, err := CutTime(tx)
	switch {
	case err != nil:
		return resp.Value{}, err
	case cutMS < causeMS, tx.Batch != nil && tx.Level < level.CrossSlotTransactions: // this leader has yet to hear of the upgrade
		return answer(tx, intent.NotYet, nil), nil
	}
	reply, err := h(tx, kv.SectionSlot(tx.FirstSlot, slot), argv[intent.HeadWords-1], argv[intent.HeadWords:])
	return withTime(reply, cutMS), err
}

func answer(tx *keyspace.Tx, s intent.Status, payload []byte) resp.Value {
	return intent.Answer{Status: s, NowMS: tx.NowMS, Payload: payload}.Value()
}

// _BEGIN: see intent.CmdBegin. The router has asked for room if the transaction adds entries. Others may drain a full disk.
var beginCmd = keyspace.Command{
	Command: describe("_begin", command.Write, "Commits a transaction over several shards."),
	Work:    keyspace.Work{Fixed: 10},
	Run:     handler(runBegin).run,
}

func runBegin(tx *keyspace.Tx, home uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	in, err := intent.Decode(payload)
	if err != nil {
		return errMalformed, nil
	}
	if refusal, err := RefuseIfFull(tx); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if len(in.Keys) == 0 {
		_, err = storeIntent(tx, home, in)
		return answer(tx, intent.Done, in.ID.Append(nil)), err
	}
	if refusal, err := storeOrdered(tx, home, in); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return answer(tx, intent.Done, intent.AppendIDs(in.ID.Append(nil), in.After)), nil
}

// RefuseIfFull returns a refusal if the shard has too many open intents. A command asks it before it changes anything for
// a client. Intents that continue earlier work are never refused.
func RefuseIfFull(tx *keyspace.Tx) (*resp.Value, error) {
	sum, _, err := sumLedgers(tx)
	if err == nil && (sum.open >= maxOpenIntents || sum.bytes >= maxIntentBytes) {
		return tx.Reworded(&errOverloaded, &errFullAtLevel3), nil
	}
	return nil, err
}

// Begin stores an intent in the section of key, and returns the reply that courier.Finish takes.
func Begin(tx *keyspace.Tx, key []byte, in intent.Intent) (resp.Value, error) {
	encoded, err := storeIntent(tx, tx.Home(key), &in)
	return intent.Begun(encoded), err
}

// storeIntent gives in its ID and its time, stores it, and returns its encoding.
func storeIntent(tx *keyspace.Tx, home uint16, in *intent.Intent) ([]byte, error) {
	l, err := loadLedger(tx, home)
	if err != nil {
		return nil, err
	}
	if in.AtMS, err = CutTime(tx); err != nil {
		return nil, err
	}
	in.ID = intent.ID{Home: home, Seq: max(l.next, intent.FirstSeq(tx.NowMS))}
	if l.next = in.ID.Seq + 1; l.open == 0 {
		l.low = in.ID.Seq
	}
	encoded := in.Append(nil)
	tx.Spend(1 + len(encoded)/keyspace.ReadUnit)
	if in.Unattended {
		stateOf(tx).unattended = true
	}
	return encoded, keyspace.FirstError(tx.Batch.Set(tx.NewKey(intentKey(in.ID)), encoded), book(tx, home, &l, 1, len(encoded)))
}

// sumLedgers returns the sum of the shard's ledgers. used is false if it has never had an intent or a receipt.
func sumLedgers(tx *keyspace.Tx) (sum backlog, used bool, err error) {
	used, err = loadCounts(tx.KV, kv.SystemKey(tx.FirstSlot, kv.SystemIntents), sum.fields())
	return sum, used, err
}

func loadLedger(tx *keyspace.Tx, home uint16) (l ledger, err error) {
	_, err = loadCounts(tx.KV, kv.SystemKey(home, kv.SystemLedger), l.fields())
	return l, err
}

// book adds intents and their bytes to l and to the shard's sum, or takes them away, and writes both.
func book(tx *keyspace.Tx, home uint16, l *ledger, intents, bytes int) error {
	sum, _, err := sumLedgers(tx)
	if err != nil {
		return err
	}
	for _, to := range []*backlog{&sum, &l.backlog} {
		to.open += uint64(intents)
		to.bytes += uint64(bytes)
	}
	return keyspace.FirstError(sum.store(tx.Batch, tx.FirstSlot), tx.Batch.Set(kv.SystemKey(home, kv.SystemLedger), encodeCounts(l.fields())))
}

func (l *backlog) store(b kv.Batch, firstSlot uint16) error {
	return b.Set(kv.SystemKey(firstSlot, kv.SystemIntents), encodeCounts(l.fields()))
}

// _END: see intent.CmdEnd. The router and the leader may both end an intent, so the reply of Then stays as a receipt.
var endCmd = keyspace.Command{
	Command: describe("_end", command.Write, "Deletes an intent whose parts have run, and takes the step that follows it."),
	Work:    nestedWork,
	Run:     handler(runEnd).run,
}

func runEnd(tx *keyspace.Tx, home uint16, payload []byte, replies [][]byte) (resp.Value, error) {
	id, err := intent.DecodeID(payload)
	if err != nil || id.Home != home {
		return errMalformed, nil
	}
	encoded, open, err := tx.KV.Get(intentKey(id))
	if err != nil {
		return resp.Value{}, err
	}
	if !open {
		c, found, err := loadReceipt(tx, home, id, nil)
		if !found {
			return answer(tx, intent.Forgotten, nil), err
		}
		return answer(tx, intent.Done, c.replies), err
	}
	in, err := intent.Decode(encoded)
	switch {
	case err != nil:
		return resp.Value{}, fmt.Errorf("intent %v: %w", id, err)
	case in.Then == nil:
		return answer(tx, intent.Done, nil), dropIntent(tx, in, len(encoded))
	case len(replies) != len(in.Parts):
		return errMalformed, nil
	}
	if err := dropIntent(tx, in, len(encoded)); err != nil {
		return resp.Value{}, err
	}
	v, err := runNested(tx, append(in.Then, replies...))
	if err != nil {
		return resp.Value{}, err
	}
	c := receipt{ran: 1, replies: resp.Encode(v, 3)}
	return answer(tx, intent.Done, c.replies), storeReceipt(tx, home, id, nil, &c)
}

// dropIntent deletes an open intent of so many bytes.
func dropIntent(tx *keyspace.Tx, in *intent.Intent, bytes int) error {
	if err := leaveChains(tx, in, bytes); err != nil {
		return err
	}
	id := in.ID
	l, err := loadLedger(tx, id.Home)
	if err != nil {
		return err
	}
	switch {
	case l.open == 1:
		l.low = l.next
	case l.low == id.Seq:
		l.low, err = secondOpen(tx, id.Home, &l)
	}
	return keyspace.FirstError(err, tx.Batch.Delete(intentKey(id)), book(tx, id.Home, &l, -1, -bytes))
}

// secondOpen returns the Seq of the second oldest open intent of a section that has several.
func secondOpen(tx *keyspace.Tx, home uint16, l *ledger) (seq uint64, err error) {
	if l.open == 2 { // it is nearly always the latest one, and a look at that is much cheaper than a scan
		if _, open, err := tx.KV.Get(intentKey(intent.ID{Home: home, Seq: l.next - 1})); open || err != nil {
			return l.next - 1, err
		}
	}
	seq = l.low
	lo, hi := intentKey(intent.ID{Home: home, Seq: l.low + 1}), kv.SystemKey(home, kv.SystemIntent+1)
	err = tx.Scan(lo, hi, func(key, _ []byte) (bool, error) {
		seq = binary.BigEndian.Uint64(key[keyspace.SystemPrefixLen:])
		return false, nil
	})
	return seq, err
}

// Split gives the two shards that follow a split before slot at their sums of ledgers.
func Split(b kv.Batch, first, at, last uint16) error {
	for _, half := range []*keyspace.Tx{{KV: b, FirstSlot: first, LastSlot: at - 1}, {KV: b, FirstSlot: at, LastSlot: last}} {
		if half.FirstSlot == first {
			if _, used, err := sumLedgers(half); err != nil || !used {
				return err
			}
		}
		var sum backlog
		err := eachLedger(half, func(_ uint16, l *ledger) (bool, error) {
			sum.open, sum.bytes = sum.open+l.open, sum.bytes+l.bytes
			return true, nil
		})
		if err := keyspace.FirstError(err, sum.store(b, half.FirstSlot)); err != nil {
			return err
		}
	}
	return nil
}

// eachLedger calls f on the ledgers of the sections that have had an intent, in order, until f returns false or an error.
func eachLedger(tx *keyspace.Tx, f func(home uint16, l *ledger) (bool, error)) error {
	for slot := int(tx.FirstSlot); slot <= int(tx.LastSlot); slot = kv.NextSection(slot) {
		l, err := loadLedger(tx, uint16(slot))
		more := true
		if err == nil && l.next > 0 {
			more, err = f(uint16(slot), &l)
		}
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// Used reports whether the shard has ever had an intent or a receipt.
func Used(tx *keyspace.Tx) (bool, error) {
	_, used, err := sumLedgers(tx)
	return used, err
}
