package txn

import (
	"encoding/binary"
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/base/mutant"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A participant runs the parts that couriers bring. It keeps a receipt of each until the coordinator's floor has passed
// the intent. From then on it keeps only the floor, which refuses a delivery that comes late.

// _DELIVER: see intent.CmdDeliver. The part is due, so it is never refused for room or for its cost. If it
// spends more than the budget of a call, it stops between two commands. Only a miss of a cold block undoes the call, with
// the receipt, so that the next delivery runs these commands again.
var deliverCmd = keyspace.Command{
	Command: describe("_deliver", command.Write, "Runs a part of an intent, unless it has run."),
	Work:    nestedWork,
	Run:     handler(runDeliver).run,
}

// nestedWork is the bound of a command that runs others until the budget of a call is spent.
var nestedWork = keyspace.Work{Fixed: 12 * (keyspace.MaxCallCost + keyspace.MaxLargeCost)}

func runDeliver(tx *keyspace.Tx, home uint16, payload []byte, args [][]byte) (resp.Value, error) {
	d, err := intent.DecodeDelivery(payload)
	if err != nil {
		return errMalformed, nil
	}
	a, err := loadAccount(tx, home, d.ID.Home)
	if err != nil || d.ID.Seq < a.floor {
		return answer(tx, intent.Forgotten, nil), err
	}
	var c receipt
	if d.ID.Seq < a.next { // otherwise the account has no receipt of this intent
		c, _, err = loadReceipt(tx, home, d.ID, d.Path)
	}
	if mutant.PartRepeated && c.ran == uint64(len(d.Cmds)) {
		c = receipt{}
	}
	if err != nil || c.ran >= uint64(len(d.Cmds)) {
		return answer(tx, intent.Done, c.replies), err
	}
	if tx.Level >= level.DeliveriesCarryLosses {
		stateOf(tx).lost = args
	}
	status, err := runPart(tx, d, &c)
	if err != nil || status == intent.NotYet {
		return answer(tx, status, nil), err
	}
	tx.Spend(len(c.replies) / keyspace.ReadUnit)
	err = storeReceipt(tx, home, d.ID, d.Path, &c)
	if status == intent.More {
		return answer(tx, status, nil), err
	}
	return answer(tx, status, c.replies), err
}

// runPart runs the commands of d that c does not have yet, and adds their replies to it.
func runPart(tx *keyspace.Tx, d *intent.Delivery, c *receipt) (intent.Status, error) {
	rest := d.Cmds[c.ran:]
	withTail := func(argv [][]byte) [][]byte { return append(slices.Clip(argv), d.Tail...) }
	for _, argv := range rest {
		if busy, err := mustWait(tx, withTail(argv)); err != nil || busy {
			return intent.NotYet, err
		}
	}
	redirects := make(map[string]uint64) // the first command that has got each
	for i, argv := range rest {
		if refused := stateOf(tx).refused; i > 0 && (tx.Spent > keyspace.MaxCallCost || 0 < refused && refused <= i+1) {
			return intent.More, nil
		}
		v, err := runOfPart(tx, i+1, withTail(argv))
		if err != nil {
			return 0, err
		}
		if first, known := redirects[string(v.Str)]; known && v.IsErr() {
			v = resp.Err(intent.SameAs + strconv.FormatUint(first, 10))
		} else if r := redirectOf(v); r != nil {
			if r.Busy && len(d.Cmds) == 1 {
				return intent.NotYet, nil
			}
			redirects[string(v.Str)] = c.ran
		}
		c.ran, c.replies = c.ran+1, resp.AppendValue(c.replies, v, 2)
	}
	return intent.Done, nil
}

// runOfPart runs the nth command of this delivery, unless that is refused; see [State.Repeat].
func runOfPart(tx *keyspace.Tx, n int, argv [][]byte) (resp.Value, error) {
	s := stateOf(tx)
	if s.refused == n {
		return *s.refusal, nil
	}
	s.running = n
	return runNested(tx, argv)
}

func redirectOf(v resp.Value) *partition.Redirect {
	if !v.IsErr() {
		return nil
	}
	return partition.ParseRedirect(v.Str)
}

// mustWait reports whether a command of a part would meet a stream that is changing.
func mustWait(tx *keyspace.Tx, argv [][]byte) (bool, error) {
	if refuseNested(tx, argv) != nil {
		return false, nil
	}
	r, err := tx.Machine.(Machine).Redirect(argv)
	return r != nil && r.Busy, err
}

// refuseNested returns the reply to a command that an intent must not hold, or nil.
func refuseNested(tx *keyspace.Tx, argv [][]byte) *resp.Value {
	argv = partition.Inner(argv)
	c, refusal := tx.Machine.Lookup(argv)
	if refusal != nil {
		return refusal
	}
	if _, _, nested := intent.Address(argv); nested || c == nil || c.Run == nil || c.Is(command.Guard) {
		return &errMalformed
	}
	if slices.ContainsFunc(c.KeyIndexes(argv), func(i int) bool { return !tx.HasSlot(kv.Slot(argv[i])) }) {
		return &errMalformed
	}
	return nil
}

// runNested runs a command of an intent. A redirect is its reply like any other.
func runNested(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if refusal := refuseNested(tx, argv); refusal != nil {
		return *refusal, nil
	}
	v, err := tx.Machine.Run(argv)
	tx.Changed = false // Run has counted the change
	tx.SpendOn(argv, &v)
	return v, err
}

func loadAccount(tx *keyspace.Tx, home, origin uint16) (a account, err error) {
	_, err = loadCounts(tx.KV, accountKey(home, origin), a.fields())
	return a, err
}

func loadReceipt(tx *keyspace.Tx, home uint16, id intent.ID, path []byte) (c receipt, found bool, err error) {
	key := receiptKey(home, id, path)
	value, found, err := tx.KV.Get(key)
	if err == nil && found {
		c, err = decodeReceipt(key, value)
	}
	return c, found, err
}

func storeReceipt(tx *keyspace.Tx, home uint16, id intent.ID, path []byte, c *receipt) error {
	a, err := loadAccount(tx, home, id.Home)
	if err != nil || id.Seq < a.floor { // a recovery has brought back an intent that had ended
		return err
	}
	if a.next == 0 { // the first receipt of the account, and perhaps of the shard
		sum, _, err := sumLedgers(tx)
		if err := keyspace.FirstError(err, sum.store(tx.Batch, tx.FirstSlot)); err != nil {
			return err
		}
	}
	a.next = max(a.next, id.Seq+1)
	return keyspace.FirstError(tx.Batch.Set(accountKey(home, id.Home), encodeCounts(a.fields())), tx.Batch.Set(receiptKey(home, id, path), c.encode()))
}

// maxForgotten is the number of receipts after which a _FORGET stops at the next intent.
const maxForgotten = 1024

// _FORGET: see intent.CmdForget.
var forgetCmd = keyspace.Command{
	Command: describe("_forget", command.Write, "Deletes the receipts of intents that have ended."),
	Work:    keyspace.Work{Fixed: 4*maxForgotten + 4*keyspace.MaxSections},
	Run:     handler(runForget).run,
}

func runForget(tx *keyspace.Tx, home uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	floors, err := intent.DecodeIDs(payload)
	if err != nil || len(floors) > keyspace.MaxSections {
		return errMalformed, nil
	}
	left := maxForgotten
	for _, floor := range floors {
		n, err := forget(tx, home, floor, left)
		tx.Spend(2 + 2*n)
		if left -= n; err != nil || left <= 0 {
			return answer(tx, intent.More, nil), err
		}
	}
	return answer(tx, intent.Done, nil), nil
}

// forget raises the floor of an account towards floor, and returns how many receipts that has deleted. After most, it
// stops before the next intent.
func forget(tx *keyspace.Tx, home uint16, floor intent.ID, most int) (n int, err error) {
	a, err := loadAccount(tx, home, floor.Home)
	if err != nil || a.next == 0 || floor.Seq <= a.floor {
		return 0, err
	}
	last := uint64(0)
	err = tx.Scan(receiptKey(home, intent.ID{Home: floor.Home, Seq: a.floor}, nil), receiptKey(home, floor, nil), func(key, _ []byte) (bool, error) {
		seq := binary.BigEndian.Uint64(key[receiptSeq:])
		if n >= most && seq != last {
			floor.Seq = seq
			return false, nil
		}
		n, last = n+1, seq
		return true, tx.Batch.Delete(key)
	})
	a.floor = floor.Seq
	return n, keyspace.FirstError(err, tx.Batch.Set(accountKey(home, floor.Home), encodeCounts(a.fields())))
}
