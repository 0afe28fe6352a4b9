package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/internal/base/limit"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
	machine "millrace/state"
	"millrace/stream/rdb"
)

// roundBytes bounds the commands that are sorted into slots together.
const roundBytes = 8 << 20

// round turns commands of the source into steps, and applies them. Each slot of a database is a sequence, and all of them are
// worked on at once.
type round struct {
	*Import         // takes the database into which the present command writes
	whole   *Import // is the same, unless that is one of its takers
	at      place
	steps   map[lane][]step
	// number is that of the latest step. The steps of a command are numbered from its offset on, and it has
	// more bytes than steps. So their numbers rise, and do not depend on where a round begins.
	number int64
}

// lane is a slot of a database.
type lane struct {
	db   *Import
	slot uint16
}

func (im *Import) newRound(at place) *round {
	return &round{Import: im, whole: im, at: at, steps: make(map[lane][]step)}
}

// apply applies some whole commands from the start of b, returns their bytes, and moves at behind them.
// With takers, the caller must save at before it calls again, and at may change although n is 0; see checkUse and wipe.go.
func (im *Import) apply(b []byte, at *place) (n int, err error) {
	defer im.collectTakers()
	r := im.newRound(*at)
	for n < min(len(b), roundBytes) {
		words, size, err := nextCommand(b[n:])
		if err != nil {
			return 0, fmt.Errorf("at offset %d: %w", r.at.Offset, err)
		}
		alone := im.takers != nil && wipes(words)
		if size == 0 || alone && n > 0 {
			break
		}
		if alone {
			return im.applyWipe(words, size, at)
		}
		n += size
		r.number = r.at.Offset
		r.at.Offset += int64(size)
		lastWrite := r.at.LastWrite
		err = r.take(words)
		if errors.Is(err, errFirstWrite) { // the next call takes the command
			n, r.at.Offset = n-size, r.number
			if err = im.claim(r.Import, &r.at); err == nil {
				break
			}
		}
		if err != nil {
			return 0, cmp.Or(r.flush(), err)
		}
		if r.at.LastWrite != lastWrite && mayBeExpiry(words) {
			r.at.LastWrite, r.at.Deletions = lastWrite, r.at.Deletions+1
		}
	}
	if err := r.flush(); err != nil {
		return 0, err
	}
	*at = r.at
	return n, nil
}

// mayBeExpiry reports whether Redis sends such a command when a key, or a field of a hash, expires.
func mayBeExpiry(words []string) bool {
	return len(words) == 2 && (words[0] == "DEL" || words[0] == "UNLINK") || words[0] == "HDEL"
}

// nextCommand returns the command at the start of b, and its size. The size is 0 if b has only a part of it.
func nextCommand(b []byte) (words []string, size int, err error) {
	if b[0] == '#' { // a remark in an append-only file
		return nil, bytes.IndexByte(b, '\n') + 1, nil
	}
	v, size, err := resp.ParseValue(b)
	if errors.Is(err, resp.ErrIncomplete) {
		return nil, 0, nil
	}
	return texts(v.Elems), size, err
}

// take makes the steps for a command.
func (r *round) take(words []string) error {
	if len(words) == 0 {
		return nil
	}
	name, first := strings.ToUpper(words[0]), words[min(1, len(words)-1)]
	switch name {
	case "PING", "REPLCONF", "PUBLISH", "SPUBLISH", "SCRIPT", "FUNCTION":
		return nil
	case "MULTI", "EXEC", "SELECT":
		return r.at.track(words)
	case "RESTORE-ASKING":
		return errSlotsMoved
	case "FLUSHALL", "SWAPDB", "FLUSHDB":
		return r.refuseWipe(name, words)
	}
	origin, destination := r.whole.taker(r.at.Database), r.whole.taker(r.at.destination(name, words))
	r.Import = cmp.Or(destination, origin, r.whole)
	if r.Import != r.whole && !r.at.Written.has(r.Into) { // also if the command is left out, because a cut-over may copy its key
		return errFirstWrite
	}
	switch {
	case origin == nil || destination == nil:
		return r.takeElsewhere(name, words, origin != nil, destination != nil)
	case origin != destination && name == "MOVE":
		return r.move(name, origin, first, first)
	case origin != destination:
		return r.move(name, origin, first, words[2])
	}
	for _, t := range dataTypes {
		if done, err := t.emulate(r, name, words); done {
			return err
		}
	}
	target, replaces := replacedKey(name, words)
	switch keys := keyIndexes(words); {
	case len(keys) > 0:
		return r.split(name, words, keys)
	case replaces && r.Match.has(target):
		if err := r.leaveOut(&r.Tally, "the command "+name, target); err != nil {
			return err
		}
		r.step(target, "DEL", target)
	case r.Match.has(first) || strings.HasPrefix(name, "EVAL"):
		return r.leaveOut(&r.Tally, "the command "+name, first)
	}
	return nil
}

// keyIndexes returns the indexes of the keys in a command, or none if Millrace does not have it.
func keyIndexes(words []string) []int {
	argv := argvOf(words)
	cmd, refusal := machine.Lookup(argv)
	if cmd == nil || refusal != nil || cmd.Is(command.Internal) {
		return nil
	}
	return cmd.KeyIndexes(argv)
}

func argvOf(args []string) [][]byte {
	argv := make([][]byte, len(args))
	for i, arg := range args {
		argv[i] = []byte(arg)
	}
	return argv
}

// split makes a step for each slot of a command that Millrace has.
func (r *round) split(name string, words []string, keys []int) error {
	switch first := words[keys[0]]; name {
	case "DEL", "UNLINK":
		for _, i := range keys {
			r.step(words[i], "DEL", words[i])
		}
	case "RENAME", "RENAMENX", "COPY":
		return r.move(name, r.Import, words[1], words[2])
	case "SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE", "ZUNIONSTORE", "ZINTERSTORE":
		return r.store(name, words, keys)
	case "RESTORE": // it is refused for a type that Millrace lacks, and then the old value must not stay
		r.step(first, "DEL", first)
		r.step(first, plainRestore(words)...)
	default:
		if typ := findType(func(t dataType) bool { return slices.Contains(t.translates, name) }); typ != nil {
			return typ.translate(r, name, words, keys)
		}
		r.step(first, words...)
	}
	return nil
}

// step adds a step, if its key matches.
func (r *round) step(key string, words ...string) { r.addStep(key, words, false) }

// addStep is step for a command that may have to run alone, outside a transaction.
func (r *round) addStep(key string, words []string, alone bool) {
	if !r.Match.has(key) {
		return
	}
	if r.replay.firstUse(key) { // the source had no such key until now, but the target may have one
		r.step(key, "DEL", key)
	}
	r.replay.postpone(words)
	r.number++
	r.at.LastWrite = r.at.Offset
	r.queue(r.Import, step{words: words, key: key, number: r.number, alone: alone})
}

// queue keeps a step for a database until the next flush.
func (r *round) queue(db *Import, s step) {
	l := lane{db, kv.Slot([]byte(s.key))}
	r.steps[l] = append(r.steps[l], s)
}

// move makes the steps for RENAME, COPY or MOVE. origin takes the database of the key from.
func (r *round) move(name string, origin *Import, from, to string) (err error) {
	switch within := origin == r.Import; {
	case within && from == to:
		return nil
	case !r.Match.has(to):
	case !r.Match.has(from):
		r.step(to, "DEL", to)
		return r.leaveOut(&r.Tally, name+" of a key that does not match", to)
	case within && kv.Slot([]byte(from)) == kv.Slot([]byte(to)):
		r.step(to, "DEL", to)      // its old value must not stay if from was left out
		r.step(to, name, from, to) // without DB, which may name the database of the import
		return nil
	default:
		err = r.copyBetweenSlots(origin, from, to)
	}
	if err == nil && name != "COPY" {
		r.Import = origin
		r.step(from, "DEL", from)
	}
	return err
}

// store makes the steps for a command that replaces its first key with a combination of the others.
func (r *round) store(name string, words []string, keys []int) error {
	to := words[keys[0]]
	if !r.Match.has(to) {
		return nil
	}
	sameSlot := !slices.ContainsFunc(keys, func(i int) bool { return kv.Slot([]byte(words[i])) != kv.Slot([]byte(to)) })
	allMatch := !slices.ContainsFunc(keys, func(i int) bool { return !r.Match.has(words[i]) })
	if !allMatch || !sameSlot && r.Into == 0 {
		r.step(to, "DEL", to)
		return r.leaveOut(&r.Tally, name+" of keys that do not match, or of several slots", to)
	}
	for _, i := range keys[1:] {
		if r.replay.firstUse(words[i]) { // as in addStep
			r.step(words[i], "DEL", words[i])
		}
	}
	if !slices.ContainsFunc(keys[1:], func(i int) bool { return words[i] == to }) {
		r.step(to, "DEL", to) // its old value must not stay if the command is refused
	}
	if sameSlot {
		r.step(to, words...)
		return nil
	}
	if err := r.flush(); err != nil { // the steps of different slots have no order
		return err
	}
	r.step(to, words...)
	return r.flush()
}

// copyBetweenSlots reads a value after all earlier commands, and writes it before all later ones.
func (r *round) copyBetweenSlots(origin *Import, from, to string) error {
	if err := r.flush(); err != nil {
		return err
	}
	r.step(to, "DEL", to) // its old value must not stay if the new one is refused
	restore, err := origin.dump(from, to)
	if err != nil {
		return err
	}
	r.step(to, restore...)
	return r.flush()
}

// dump reads the key from of the target, and returns the RESTORE that gives the key to its value and its deadline.
// If the value is missing, or too large for DUMP, that command has an empty payload, and so is refused and counted.
func (im *Import) dump(from, to string) (restore []string, err error) {
	replies, err := im.target.doAll([]string{"DUMP", from}, []string{"PEXPIRETIME", from})
	if admin.Refused(err, "ERR") {
		replies, err = make([]resp.Value, 2), nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %v: %w", admin.Text(from), err)
	}
	payload, expireAtMS := string(replies[0].Str), max(replies[1].Int, 0)
	return []string{"RESTORE", to, fmt.Sprint(expireAtMS), payload, "REPLACE", "ABSTTL"}, nil
}

// flush applies the steps.
func (r *round) flush() error {
	if r.DryRun {
		return r.rehearse()
	}
	defer clear(r.steps)
	slots := make(map[*Import][]uint16)
	for l := range r.steps {
		slots[l.db] = append(slots[l.db], l.slot)
	}
	return all(slices.Collect(maps.Keys(slots)), func(db *Import) error {
		var g errgroup.Group
		g.SetLimit(cap(db.target.idle))
		for _, slot := range slots[db] {
			q := &sequence{target: db.target, position: db.positionKey(slot, ""), report: db.countStep}
			g.Go(func() error { return q.apply(r.steps[lane{db, slot}]) })
		}
		return g.Wait()
	})
}

// countStep counts a step that the target has applied or refused.
func (im *Import) countStep(s step, refusal error) error {
	if s.again && (refusal == nil || vanished(refusal)) { // the second means that an earlier try was applied
		return nil
	}
	if admin.Refused(refusal, "FULL") {
		return im.leaveOut(&im.Tally, "an entry beyond FULL-BYTES of XCFGSET or stream-policies", s.key)
	}
	if refusal != nil {
		if err := im.checkReplaceable(s.key); err != nil { // it would take the next XTRIM or XACK
			return keyError(s.key, err)
		}
		return im.leaveOut(&im.Tally, "a refused "+strings.ToUpper(s.words[0]), s.key)
	}
	im.Add("commands", s.key)
	return nil
}

// plainRestore returns a RESTORE with its value in a form that Millrace reads, if there is one. For example,
// Millrace refuses each payload of Valkey 9 for its version.
func plainRestore(words []string) []string {
	const payload = 3
	if len(words) <= payload || len(words[payload]) > limit.CommandBytes {
		return words
	}
	k, err := rdb.ReadPayload(nil, []byte(words[payload]))
	if err != nil || k.Skipped != "" || k.TooLarge {
		return words
	}
	return slices.Concat(words[:payload], []string{string(k.Payload())}, words[payload+1:])
}

// replacedKey returns the key whose whole value is replaced or removed by a command that Millrace lacks.
func replacedKey(name string, words []string) (key string, ok bool) {
	i := 0
	switch name {
	case "ZDIFFSTORE", "ZRANGESTORE", "GEOSEARCHSTORE":
		i = 1
	case "BITOP":
		i = 2
	case "SORT", "GEORADIUS", "GEORADIUSBYMEMBER":
		// The same word could be a member or a pattern, and then another key would be deleted. So only the usual place counts.
		if last := len(words) - 1; last > 2 && (strings.EqualFold(words[last-1], "STORE") || strings.EqualFold(words[last-1], "STOREDIST")) {
			i = last
		}
	}
	if i == 0 || i >= len(words) {
		return "", false
	}
	return words[i], true
}

// hasOption reports whether an option is among the arguments after a command's first key.
func hasOption(args []string, option string) bool {
	return slices.ContainsFunc(args[2:], func(arg string) bool { return strings.EqualFold(arg, option) })
}
