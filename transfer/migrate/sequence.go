package migrate

import (
	"cmp"
	"strconv"
	"strings"
	"sync"

	"millrace/admin"
	"millrace/internal/base/limit"
	"millrace/internal/kv"
)

// Each command must be applied exactly once, although the import or a leader may die at any moment. So commands have
// rising numbers, a position key holds the number of the last one that was applied, and a transaction changes both:
//
//	WATCH position, GET position, MULTI, the commands after that number, SET position, EXEC
//
// WATCH keeps out a transaction that was in doubt and arrives late.

const (
	positionPrefix = "millrace-import:"
	// A transaction ends after batchCommands, or before its words have batchBytes. Release 0.1 allows 1 MiB.
	batchCommands = 1000
	batchBytes    = 512 << 10
)

// errTooLarge stands for the reply to a command that Millrace would not even read.
var errTooLarge error = admin.Refusal("ERR a value or an entry has more than 16 MiB")

// slotTags has a hash tag for each slot.
var slotTags = sync.OnceValue(func() []string {
	tags := make([]string, kv.Slots)
	for i, left := 0, len(tags); left > 0; i++ {
		tag := strconv.Itoa(i)
		if slot := kv.Slot([]byte(tag)); tags[slot] == "" {
			tags[slot] = tag
			left--
		}
	}
	return tags
})

// positionKey returns a key in a slot. name tells several sequences of one slot apart.
func (im *Import) positionKey(slot uint16, name string) string {
	return positionPrefix + im.id + ":{" + slotTags()[slot] + "}" + name
}

// forgetPositions deletes all position keys of this import.
func (im *Import) forgetPositions() error {
	return im.target.scan(Pattern(positionPrefix+im.id+":*"), "", func(keys []string) error {
		if len(keys) == 0 {
			return nil
		}
		_, err := im.target.do(append([]string{"DEL"}, keys...)...)
		return err
	})
}

// step is a command for one slot.
type step struct {
	words  []string
	key    string
	number int64 // above zero, and the same in each run of the import
	alone  bool  // it must run outside a transaction
	// again says that the step is safe to repeat, and shares its number with others. So it does not advance the position.
	again bool
}

// bytesOf returns about the size of a command.
func bytesOf(words []string) (n int) {
	for _, w := range words {
		n += len(w) + 8
	}
	return n
}

// sequence applies steps for one slot in the order of their numbers.
type sequence struct {
	target   *pool
	position string // its position key
	// report gets each step that this run has tried, with the refusal or nil. An error from it ends the sequence.
	report func(s step, refusal error) error
}

// apply applies those steps that have not been applied before.
func (q *sequence) apply(steps []step) error {
	for len(steps) > 0 {
		n := batchLength(steps)
		if err := q.applyBatch(steps[:n]); err != nil {
			return err
		}
		steps = steps[n:]
	}
	return nil
}

// batchLength returns the number of steps for the next transaction, which is at least one.
func batchLength(steps []step) int {
	size := 0
	for i, s := range steps {
		size += bytesOf(s.words)
		if i == batchCommands || size > batchBytes || s.alone {
			return max(i, 1)
		}
	}
	return len(steps)
}

// applyBatch applies steps in one transaction. If that is refused as a whole, it tries each half.
func (q *sequence) applyBatch(steps []step) error {
	first := steps[0]
	switch {
	case bytesOf(first.words) > limit.CommandBytes:
		return q.report(first, errTooLarge)
	case first.alone:
		return q.applyAlone(first)
	}
	var outcomes []error // of the last steps, which were not applied before
	err := q.target.with(func(c *admin.Conn) (err error) {
		outcomes, err = q.transact(c, steps)
		return err
	})
	switch half := len(steps) / 2; {
	case !admin.Refused(err, "ERR", "EXECABORT", "CROSSSLOT"):
	case half > 0:
		if err := q.applyBatch(steps[:half]); err != nil {
			return err
		}
		return q.applyBatch(steps[half:])
	case repeatable(first.words):
		return q.applyAlone(first)
	default:
		return q.report(first, err)
	}
	for i, s := range steps[len(steps)-len(outcomes):] {
		err = cmp.Or(err, q.report(s, outcomes[i]))
	}
	return err
}

// transact runs the transaction for steps. It returns the refusal, or nil, of each step after the position.
func (q *sequence) transact(c *admin.Conn, steps []step) (outcomes []error, err error) {
	// MULTI is answered before any step is sent. If it were refused, they would run by themselves.
	replies, err := c.Pipeline([]string{"WATCH", q.position}, []string{"GET", q.position}, []string{"MULTI"})
	if err = cmp.Or(err, firstRefusal(replies)); err != nil {
		return nil, err
	}
	done := parsePosition(replies[1].Str)
	commands := make([][]string, 0, len(steps)+2)
	for _, s := range steps {
		if s.number > done {
			commands = append(commands, s.words)
		}
	}
	if len(commands) == 0 {
		_, err := c.Do("DISCARD")
		return nil, err
	}
	replies, err = c.Pipeline(append(commands, q.advance(steps[len(steps)-1]), []string{"EXEC"})...)
	if err = cmp.Or(err, firstRefusal(replies)); err != nil {
		return nil, err
	}
	exec := replies[len(replies)-1]
	if exec.IsNull() {
		return nil, admin.Refusal("TRYAGAIN an earlier try has arrived late")
	}
	outcomes = make([]error, len(commands))
	for i := range outcomes {
		outcomes[i] = firstRefusal(exec.Elems[i : i+1])
	}
	return outcomes, nil
}

// advance returns the command that notes s as applied.
func (q *sequence) advance(s step) []string {
	if s.again { // this too keeps out a transaction that arrives late
		return []string{"INCRBY", q.position, "0"}
	}
	return []string{"SET", q.position, strconv.FormatInt(s.number, 10)}
}

// done returns the number of the last step that was applied, or 0.
func (q *sequence) done() (int64, error) {
	v, err := q.target.do("GET", q.position)
	return parsePosition(v.Str), err
}

func parsePosition(value []byte) int64 {
	n, _ := strconv.ParseInt(string(value), 10, 64) // 0 without the key
	return n
}

// repeatable reports whether a command of a replication stream has the same effect when it runs twice in a row.
func repeatable(words []string) bool {
	name := strings.ToUpper(words[0])
	return name == "RESTORE" || findType(func(t dataType) bool { return t.repeatable(name, words) }) != nil
}

// rewind runs an XSETID that goes back below a deleted entry, which only Redis before 7.0 allows. Without it, the stream
// would refuse all further entries. A first XSETID lowers the greatest deleted ID, which those versions do not have.
func (q *sequence) rewind(xsetid []string) error {
	const maxID = "18446744073709551615-18446744073709551615"
	_, err := q.target.doAll([]string{"XSETID", xsetid[1], maxID, "MAXDELETEDID", "0-1"}, xsetid)
	return err
}

// applyAlone applies a repeatable step outside a transaction, and then advances the position.
// After a death between the two, the step runs again.
func (q *sequence) applyAlone(s step) error {
	done, err := q.done()
	if err != nil || done >= s.number {
		return err
	}
	_, err = q.target.do(s.words...)
	if admin.Refused(err, "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id") {
		err = q.rewind(s.words)
	}
	if admin.Refused(err, "ERR The ID specified in XADD is equal or smaller", "BUSYKEY") {
		err = nil // this is the second run
	}
	if admin.Refused(err, "ERR") && isLargeSet(s.words) { // the old value must not stay
		if _, err := q.target.do("DEL", s.key); err != nil {
			return err
		}
	}
	if admin.Refused(err, "ERR", "WRONGTYPE", "NOGROUP", "FULL", "FENCED") {
		return q.report(s, err)
	}
	if err == nil {
		_, err = q.target.do(q.advance(s)...)
	}
	if err != nil {
		return err
	}
	return q.report(s, nil)
}
