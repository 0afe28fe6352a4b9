package stream

import (
	"encoding/binary"
	"fmt"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/kv"
	"millrace/resp"
)

// The coordinator of an intent stores it, and deletes it when a courier says that all parts have run.

// Clients cannot begin more work while a shard has so many open intents, or so many bytes of them.
const (
	maxOpenIntents = 4096
	maxIntentBytes = 64 << 20
)

var (
	errIntents     = resp.Err("OVERLOADED Too many transactions of this shard wait for other shards. The command was not done.")
	errIntentWords = resp.Err("ERR the words of a command about intents are malformed, or meant for another shard")
)

// intentCommand describes a command of the protocol in package intent.
func intentCommand(name string, flags command.Flags, summary string) command.Command {
	return command.Command{
		Name: name, Arity: -intent.HeadWords, Flags: flags | command.Internal, Group: "transactions", Level: level.Three, Summary: summary,
	}
}

// intentStep is the body of such a command. home is that of the section with the command's slot.
type intentStep func(tx *Tx, home uint16, payload []byte, words [][]byte) (resp.Value, error)

// run checks the address of a command, and calls step if its time has come.
func (step intentStep) run(tx *Tx, argv [][]byte) (resp.Value, error) {
	slot, causeMS, ok := intent.Address(argv)
	switch {
	case !ok || !tx.hasSlot(slot):
		return errIntentWords, nil
	case tx.NowMS < causeMS, tx.batch != nil && tx.Level < level.Three: // this leader has yet to hear of the upgrade
		return tx.answer(intent.NotYet, nil), nil
	}
	return step(tx, kv.SectionSlot(tx.firstSlot, slot), argv[intent.HeadWords-1], argv[intent.HeadWords:])
}

func (tx *Tx) hasSlot(slot uint16) bool { return tx.firstSlot <= slot && slot <= tx.lastSlot }

func (tx *Tx) answer(s intent.Status, payload []byte) resp.Value {
	return intent.Answer{Status: s, NowMS: tx.NowMS, Payload: payload}.Value()
}

// Cause implements shard.Causal. It may run beside the owner of s.
func (*State) Cause(argv [][]byte) (ms int64) {
	if _, ms, ok := intent.Address(argv); ok {
		return ms
	}
	return 0
}

// _BEGIN: see intent.CmdBegin. The router has asked for room if the transaction adds entries. Others may drain a full disk.
var beginCmd = Command{
	Command: intentCommand("_begin", command.Write, "Commits a transaction over several shards."),
	Work:    Work{Fixed: 10},
	Run:     intentStep(runBegin).run,
}

func runBegin(tx *Tx, home uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	in, err := intent.Decode(payload)
	if err != nil {
		return errIntentWords, nil
	}
	if refusal, err := tx.intentRoom(); err != nil || refusal != nil {
		return refused(refusal, err)
	}
	_, err = tx.storeIntent(home, in)
	return tx.answer(intent.Done, in.ID.Append(nil)), err
}

// intentRoom returns a refusal if the shard has too many open intents. A command asks it before it changes anything for
// a client. Intents that continue earlier work are never refused.
func (tx *Tx) intentRoom() (*resp.Value, error) {
	load, _, err := tx.intentLoad()
	if err == nil && (load.open >= maxOpenIntents || load.bytes >= maxIntentBytes) {
		return &errIntents, nil
	}
	return nil, err
}

// beginIntent stores an intent in the section of name, and returns the reply that courier.Finish takes.
func (tx *Tx) beginIntent(name []byte, in intent.Intent) (resp.Value, error) {
	encoded, err := tx.storeIntent(tx.home(name), &in)
	return intent.Begun(encoded), err
}

// storeIntent gives in its ID and its time, stores it, and returns its encoding.
func (tx *Tx) storeIntent(home uint16, in *intent.Intent) ([]byte, error) {
	l, err := tx.ledger(home)
	if err != nil {
		return nil, err
	}
	in.ID, in.AtMS = intent.ID{Home: home, Seq: max(l.next, intent.FirstSeq(tx.NowMS))}, tx.NowMS
	if l.next = in.ID.Seq + 1; l.open == 0 {
		l.low = in.ID.Seq
	}
	encoded := in.Append(nil)
	tx.spend(1 + len(encoded)/readUnit)
	if in.Unattended {
		tx.state.intents.unattended = true
	}
	return encoded, firstError(tx.batch.Set(intentKey(in.ID), encoded), tx.book(home, &l, 1, len(encoded)))
}

// intentLoad returns the sum of the shard's ledgers. used is false if it has never had an intent or a receipt.
func (tx *Tx) intentLoad() (load intentLoad, used bool, err error) {
	used, err = loadCounts(tx.kv, kv.SystemKey(tx.firstSlot, kv.SystemIntents), load.fields())
	return load, used, err
}

func (tx *Tx) ledger(home uint16) (l ledger, err error) {
	_, err = loadCounts(tx.kv, kv.SystemKey(home, kv.SystemLedger), l.fields())
	return l, err
}

// book adds intents and their bytes to l and to the shard's sum, or takes them away, and writes both.
func (tx *Tx) book(home uint16, l *ledger, intents, bytes int) error {
	load, _, err := tx.intentLoad()
	if err != nil {
		return err
	}
	for _, to := range []*intentLoad{&load, &l.intentLoad} {
		to.open += uint64(intents)
		to.bytes += uint64(bytes)
	}
	return firstError(load.store(tx.batch, tx.firstSlot), tx.batch.Set(kv.SystemKey(home, kv.SystemLedger), encodeCounts(l.fields())))
}

func (l *intentLoad) store(b kv.Batch, firstSlot uint16) error {
	return b.Set(kv.SystemKey(firstSlot, kv.SystemIntents), encodeCounts(l.fields()))
}

// _END: see intent.CmdEnd. The router and the leader may both end an intent, so the reply of Then stays as a receipt.
var endCmd = Command{
	Command: intentCommand("_end", command.Write, "Deletes an intent whose parts have run, and takes the step that follows it."),
	Work:    nestedWork,
}

func runEnd(tx *Tx, home uint16, payload []byte, replies [][]byte) (resp.Value, error) {
	id, err := intent.DecodeID(payload)
	if err != nil || id.Home != home {
		return errIntentWords, nil
	}
	encoded, open, err := tx.kv.Get(intentKey(id))
	if err != nil {
		return resp.Value{}, err
	}
	if !open {
		c, found, err := tx.receipt(home, id, nil)
		if !found {
			return tx.answer(intent.Forgotten, nil), err
		}
		return tx.answer(intent.Done, c.replies), err
	}
	in, err := intent.Decode(encoded)
	switch {
	case err != nil:
		return resp.Value{}, fmt.Errorf("intent %v: %w", id, err)
	case in.Then == nil:
		return tx.answer(intent.Done, nil), tx.dropIntent(id, len(encoded))
	case len(replies) != len(in.Parts):
		return errIntentWords, nil
	}
	if err := tx.dropIntent(id, len(encoded)); err != nil {
		return resp.Value{}, err
	}
	v, err := tx.runNested(append(in.Then, replies...))
	if err != nil {
		return resp.Value{}, err
	}
	c := receipt{ran: 1, replies: resp.Encode(v, 3)}
	return tx.answer(intent.Done, c.replies), tx.storeReceipt(home, id, nil, &c)
}

// dropIntent deletes an open intent of so many bytes.
func (tx *Tx) dropIntent(id intent.ID, bytes int) error {
	l, err := tx.ledger(id.Home)
	if err != nil {
		return err
	}
	switch {
	case l.open == 1:
		l.low = l.next
	case l.low == id.Seq:
		lo, hi := intentKey(intent.ID{Home: id.Home, Seq: id.Seq + 1}), kv.SystemKey(id.Home, kv.SystemIntent+1)
		err = tx.scan(lo, hi, func(key, _ []byte) (bool, error) {
			l.low = binary.BigEndian.Uint64(key[systemRest:])
			return false, nil
		})
	}
	return firstError(err, tx.batch.Delete(intentKey(id)), tx.book(id.Home, &l, -1, -bytes))
}

// splitIntents gives the two shards that follow a split before slot at their sums of ledgers.
func (s *State) splitIntents(b kv.Batch, at uint16) error {
	for _, half := range []*Tx{{kv: b, firstSlot: s.firstSlot, lastSlot: at - 1}, {kv: b, firstSlot: at, lastSlot: s.lastSlot}} {
		if half.firstSlot == s.firstSlot {
			if _, used, err := half.intentLoad(); err != nil || !used {
				return err
			}
		}
		var sum intentLoad
		err := half.eachLedger(func(_ uint16, l *ledger) (bool, error) {
			sum.open, sum.bytes = sum.open+l.open, sum.bytes+l.bytes
			return true, nil
		})
		if err := firstError(err, sum.store(b, half.firstSlot)); err != nil {
			return err
		}
	}
	return nil
}

// eachLedger calls f on the ledgers of the sections that have had an intent, in order, until f returns false or an error.
func (tx *Tx) eachLedger(f func(home uint16, l *ledger) (bool, error)) error {
	for slot := int(tx.firstSlot); slot <= int(tx.lastSlot); slot = kv.NextSection(slot) {
		l, err := tx.ledger(uint16(slot))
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

// removeAround deletes the keys in [lo, hi), which begins after the shard's first slot, except intents, receipts and the records of objects in the bucket. Without
// them, a transaction could run in part, or a part twice, and objects would leak.
func (tx *Tx) removeAround(lo, hi []byte) error {
	_, used, err := tx.intentLoad()
	used = used || tx.state.sys.tiered
	for slot := kv.NextSection(int(tx.firstSlot)); used && err == nil && slot <= int(tx.lastSlot); slot = kv.NextSection(slot) {
		from, to := tagBounds(uint16(slot), kv.SystemLedger, kv.SystemOrphans)
		err = tx.scan(from, to, func(_, _ []byte) (bool, error) {
			before := lo
			lo = to
			return false, tx.batch.DeleteRange(before, from)
		})
	}
	return firstError(err, tx.batch.DeleteRange(lo, hi))
}
