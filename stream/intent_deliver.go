package stream

import (
	"encoding/binary"
	"slices"
	"strconv"

	"millrace/command"
	"millrace/internal/base/mutant"
	"millrace/internal/format/intent"
	"millrace/internal/format/partition"
	"millrace/kv"
	"millrace/resp"
)

// A participant runs the parts that couriers bring. It keeps a receipt of each until the coordinator's floor has passed
// the intent. From then on it keeps only the floor, which refuses a delivery that comes late.

// _DELIVER: see intent.CmdDeliver. The part is due, so it is never refused for room or for its cost. If it
// spends more than the budget of a call, it stops between two commands. Only a miss of a cold block undoes the call, with
// the receipt, so that the next delivery runs these commands again.
var deliverCmd = Command{
	Command: intentCommand("_deliver", command.Write, "Runs a part of an intent, unless it has run."),
	Work:    nestedWork,
}

// nestedWork is the bound of a command that runs others until the budget of a call is spent.
var nestedWork = Work{Fixed: 12 * (maxCallCost + maxLargeCost)}

func init() { // not above, because both refer to the table
	deliverCmd.Run, endCmd.Run = intentStep(runDeliver).run, intentStep(runEnd).run
}

func runDeliver(tx *Tx, home uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	d, err := intent.DecodeDelivery(payload)
	if err != nil {
		return errIntentWords, nil
	}
	a, err := tx.account(home, d.ID.Home)
	if err != nil || d.ID.Seq < a.floor {
		return tx.answer(intent.Forgotten, nil), err
	}
	c, _, err := tx.receipt(home, d.ID, d.Path)
	if mutant.PartRepeated && c.ran == uint64(len(d.Cmds)) {
		c = receipt{}
	}
	if err != nil || c.ran >= uint64(len(d.Cmds)) {
		return tx.answer(intent.Done, c.replies), err
	}
	status, err := tx.runPart(d, &c)
	if err != nil || status == intent.NotYet {
		return tx.answer(status, nil), err
	}
	tx.spend(len(c.replies) / readUnit)
	err = tx.storeReceipt(home, d.ID, d.Path, &c)
	if status == intent.More {
		return tx.answer(status, nil), err
	}
	return tx.answer(status, c.replies), err
}

// runPart runs the commands of d that c does not have yet, and adds their replies to it.
func (tx *Tx) runPart(d *intent.Delivery, c *receipt) (intent.Status, error) {
	rest := d.Cmds[c.ran:]
	words := func(argv [][]byte) [][]byte { return append(slices.Clip(argv), d.Tail...) }
	for _, argv := range rest {
		if busy, err := tx.mustWait(words(argv)); err != nil || busy {
			return intent.NotYet, err
		}
	}
	redirects := make(map[string]uint64) // the first command that has got each
	for i, argv := range rest {
		if i > 0 && (tx.spent > maxCallCost || 0 < tx.state.tooCold && tx.state.tooCold <= i+1) {
			return intent.More, nil
		}
		v, err := tx.runOfPart(i+1, words(argv))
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

// runOfPart runs the nth command of this delivery, unless that has needed too many cold blocks.
func (tx *Tx) runOfPart(n int, argv [][]byte) (resp.Value, error) {
	if tx.state.tooCold == n {
		return errTooCold, nil
	}
	tx.ofPart = n
	return tx.runNested(argv)
}

// deliverWithout repeats a _DELIVER that was undone because its nth command has needed too many cold blocks. Otherwise the
// intent would stay open for ever. The repetition ends before that command. If it is the first, the refusal is its reply.
func (s *State) deliverWithout(n int, b kv.Batch, cmds [][][]byte) ([]resp.Value, *resp.Value, error) {
	s.tooCold = n
	defer func() { s.tooCold = 0 }()
	return s.Apply(b, s.tx.NowMS, cmds)
}

func redirectOf(v resp.Value) *partition.Redirect {
	if !v.IsErr() {
		return nil
	}
	return partition.ParseRedirect(v.Str)
}

// mustWait reports whether a command of a part would meet a stream that is changing.
func (tx *Tx) mustWait(argv [][]byte) (bool, error) {
	if tx.refuseNested(argv) != nil {
		return false, nil
	}
	r, err := tx.checkCommand(argv)
	return r != nil && r.Busy, err
}

// refuseNested returns the reply to a command that an intent must not hold, or nil.
func (tx *Tx) refuseNested(argv [][]byte) *resp.Value {
	argv = partition.Inner(argv)
	c, refusal := Lookup(argv)
	if refusal != nil {
		return refusal
	}
	if _, _, nested := intent.Address(argv); nested || c == nil || c.Run == nil || c.Is(command.Guard) {
		return &errIntentWords
	}
	if slices.ContainsFunc(c.KeyIndexes(argv), func(i int) bool { return !tx.hasSlot(kv.Slot(argv[i])) }) {
		return &errIntentWords
	}
	return nil
}

// runNested runs a command of an intent. A redirect is its reply like any other.
func (tx *Tx) runNested(argv [][]byte) (resp.Value, error) {
	if refusal := tx.refuseNested(argv); refusal != nil {
		return *refusal, nil
	}
	v, err := tx.runCommand(argv)
	tx.changed = false // runCommand has counted the change
	tx.spendOn(argv, &v)
	return v, err
}

func (tx *Tx) account(home, origin uint16) (a account, err error) {
	_, err = loadCounts(tx.kv, accountKey(home, origin), a.fields())
	return a, err
}

func (tx *Tx) receipt(home uint16, id intent.ID, path []byte) (c receipt, found bool, err error) {
	key := receiptKey(home, id, path)
	value, found, err := tx.kv.Get(key)
	if err == nil && found {
		c, err = decodeReceipt(key, value)
	}
	return c, found, err
}

func (tx *Tx) storeReceipt(home uint16, id intent.ID, path []byte, c *receipt) error {
	a, err := tx.account(home, id.Home)
	if err != nil || id.Seq < a.floor { // a recovery has brought back an intent that had ended
		return err
	}
	if a.next == 0 { // the first receipt of the account, and perhaps of the shard
		load, _, err := tx.intentLoad()
		if err := firstError(err, load.store(tx.batch, tx.firstSlot)); err != nil {
			return err
		}
	}
	a.next = max(a.next, id.Seq+1)
	return firstError(tx.batch.Set(accountKey(home, id.Home), encodeCounts(a.fields())), tx.batch.Set(receiptKey(home, id, path), c.encode()))
}

// maxForgotten is the number of receipts after which a _FORGET stops at the next intent.
const maxForgotten = 1024

// maxSections bounds the sections of a cluster, of which each shard may add one by beginning within another.
const maxSections = 2 * kv.Slots / kv.SectionSlots

// _FORGET: see intent.CmdForget.
var forgetCmd = Command{
	Command: intentCommand("_forget", command.Write, "Deletes the receipts of intents that have ended."),
	Work:    Work{Fixed: 4*maxForgotten + 4*maxSections},
	Run:     intentStep(runForget).run,
}

func runForget(tx *Tx, home uint16, payload []byte, _ [][]byte) (resp.Value, error) {
	floors, err := intent.DecodeIDs(payload)
	if err != nil || len(floors) > maxSections {
		return errIntentWords, nil
	}
	left := maxForgotten
	for _, floor := range floors {
		n, err := tx.forget(home, floor, left)
		tx.spend(2 + 2*n)
		if left -= n; err != nil || left <= 0 {
			return tx.answer(intent.More, nil), err
		}
	}
	return tx.answer(intent.Done, nil), nil
}

// forget raises the floor of an account towards floor, and returns how many receipts that has deleted. After most, it
// stops before the next intent.
func (tx *Tx) forget(home uint16, floor intent.ID, most int) (n int, err error) {
	a, err := tx.account(home, floor.Home)
	if err != nil || a.next == 0 || floor.Seq <= a.floor {
		return 0, err
	}
	last := uint64(0)
	err = tx.scan(receiptKey(home, intent.ID{Home: floor.Home, Seq: a.floor}, nil), receiptKey(home, floor, nil), func(key, _ []byte) (bool, error) {
		seq := binary.BigEndian.Uint64(key[receiptSeq:])
		if n >= most && seq != last {
			floor.Seq = seq
			return false, nil
		}
		n, last = n+1, seq
		return true, tx.batch.Delete(key)
	})
	a.floor = floor.Seq
	return n, firstError(err, tx.batch.Set(accountKey(home, floor.Home), encodeCounts(a.fields())))
}
