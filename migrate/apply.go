package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/command"
	"millrace/internal/base/limit"
	machine "millrace/internal/state"
	"millrace/kv"
	"millrace/resp"
	"millrace/stream/rdb"
)

// roundBytes bounds the commands that are sorted into slots together.
const roundBytes = 8 << 20

// round turns commands of the source into steps, and applies them. Each slot is a sequence, and all slots are worked on at once.
type round struct {
	*Import
	at    place
	steps map[uint16][]step // by slot
	// number is that of the latest step. The steps of a command are numbered from its offset on, and it has
	// more bytes than steps. So their numbers rise, and do not depend on where a round begins.
	number int64
}

// apply applies some whole commands from the start of b, returns their bytes, and moves at behind them.
func (im *Import) apply(b []byte, at *place) (n int, err error) {
	r := &round{Import: im, at: *at, steps: make(map[uint16][]step)}
	for n < min(len(b), roundBytes) {
		words, size, err := nextCommand(b[n:])
		if err != nil {
			return 0, fmt.Errorf("at offset %d: %w", r.at.Offset, err)
		}
		if size == 0 {
			break
		}
		n += size
		r.number = r.at.Offset
		r.at.Offset += int64(size)
		lastWrite := r.at.LastWrite
		if err := r.take(words); err != nil {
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
	if into := r.at.destination(name, words); into != r.database || r.at.Database != r.database {
		return r.takeElsewhere(name, words, into)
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
		return r.move(name, words)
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
	slot := kv.Slot([]byte(key))
	r.steps[slot] = append(r.steps[slot], step{words: words, key: key, number: r.number, alone: alone})
}

// move makes the steps for RENAME or COPY.
func (r *round) move(name string, words []string) (err error) {
	from, to := words[1], words[2]
	switch {
	case from == to:
		return nil
	case !r.Match.has(to):
	case !r.Match.has(from):
		r.step(to, "DEL", to)
		return r.leaveOut(&r.Tally, name+" of a key that does not match", to)
	case kv.Slot([]byte(from)) == kv.Slot([]byte(to)):
		r.step(to, "DEL", to)      // its old value must not stay if from was left out
		r.step(to, name, from, to) // without DB, which may name the database of the import
		return nil
	default:
		err = r.copyBetweenSlots(from, to)
	}
	if err == nil && name != "COPY" {
		r.step(from, "DEL", from)
	}
	return err
}

// copyBetweenSlots reads a value after all earlier commands, and writes it before all later ones.
func (r *round) copyBetweenSlots(from, to string) error {
	if err := r.flush(); err != nil {
		return err
	}
	r.step(to, "DEL", to) // its old value must not stay if the new one is refused
	replies, err := r.target.doAll([]string{"DUMP", from}, []string{"PEXPIRETIME", from})
	if admin.Refused(err, "ERR") { // it is too large for DUMP; then RESTORE is refused, and counted
		replies, err = make([]resp.Value, 2), nil
	}
	if err != nil {
		return fmt.Errorf("read %v: %w", admin.Text(from), err)
	}
	payload, expireAtMS := string(replies[0].Str), max(replies[1].Int, 0)
	r.step(to, "RESTORE", to, fmt.Sprint(expireAtMS), payload, "REPLACE", "ABSTTL")
	return r.flush()
}

// flush applies the steps.
func (r *round) flush() error {
	if r.DryRun {
		return r.rehearse()
	}
	var g errgroup.Group
	g.SetLimit(slotConnections)
	for slot, steps := range r.steps {
		q := &sequence{target: r.target, position: r.positionKey(slot, ""), report: r.count}
		g.Go(func() error { return q.apply(steps) })
	}
	clear(r.steps)
	return g.Wait()
}

func (r *round) count(s step, refusal error) error {
	if admin.Refused(refusal, "FULL") {
		return r.leaveOut(&r.Tally, "an entry beyond FULL-BYTES of XCFGSET or stream-policies", s.key)
	}
	if refusal != nil {
		if err := r.checkReplaceable(s.key); err != nil { // it would take the next XTRIM or XACK
			return keyError(s.key, err)
		}
		return r.leaveOut(&r.Tally, "a refused "+strings.ToUpper(s.words[0]), s.key)
	}
	r.Add("commands", s.key)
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
	case "SUNIONSTORE", "SINTERSTORE", "SDIFFSTORE", "ZUNIONSTORE", "ZINTERSTORE", "ZDIFFSTORE", "ZRANGESTORE", "GEOSEARCHSTORE":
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
