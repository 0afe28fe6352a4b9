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
	"millrace/call"
	"millrace/command"
	"millrace/kv"
	"millrace/resp"
	"millrace/stream"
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
		if err := r.take(plainHashCommand(words)); err != nil {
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
	if name == "SMOVE" && len(words) == 4 { // Redis sends it only if the member was there
		r.step(words[1], "SREM", words[1], words[3])
		r.step(words[2], "SADD", words[2], words[3])
		return nil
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
	argv := make([][]byte, len(words))
	for i, w := range words {
		argv[i] = []byte(w)
	}
	cmd, refusal := stream.Lookup(argv)
	if cmd == nil || refusal != nil || cmd.Is(command.Internal) {
		return nil
	}
	return cmd.KeyIndexes(argv)
}

// split makes a step for each slot of a command that Millrace has.
func (r *round) split(name string, words []string, keys []int) error {
	switch first := words[keys[0]]; name {
	case "DEL", "UNLINK":
		for _, i := range keys {
			r.step(words[i], "DEL", words[i])
		}
	case "MSET", "MSETNX", "MSETEX":
		// Redis sends only commands that have had an effect, so NX was met.
		options := words[min(keys[len(keys)-1]+2, len(words)):]
		options = slices.DeleteFunc(options, func(w string) bool { return strings.EqualFold(w, "NX") })
		for _, i := range keys {
			pair := words[i:min(i+2, len(words))]
			r.set(slices.Concat([]string{"SET"}, pair, options))
		}
	case "RENAME", "RENAMENX", "COPY":
		return r.move(name, words)
	case "LPUSH", "RPUSH", "LPUSHX", "RPUSHX":
		r.push(words)
	case "LMOVE", "RPOPLPUSH":
		return r.moveElement(name, words)
	case "XADD", "XTRIM":
		plain, idmp := plainAppend(words)
		r.step(first, plain...)
		if idmp != nil {
			r.step(first, idmp...)
		}
	case "RESTORE": // it is refused for a type that Millrace lacks, and then the old value must not stay
		r.step(first, "DEL", first)
		r.step(first, plainRestore(words)...)
	case "SET", "SETEX", "PSETEX", "GETSET":
		r.set(words)
	default:
		r.step(first, words...)
	}
	return nil
}

// set makes the steps for a command that replaces a string. If the new value is too large, the old one must not stay.
func (r *round) set(words []string) {
	key := words[1]
	if bytesOf(words) > call.MaxBytes {
		r.step(key, "DEL", key)
	}
	r.step(key, words...)
}

// step adds a step, if its key matches.
func (r *round) step(key string, words ...string) {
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
	r.steps[slot] = append(r.steps[slot], step{words: words, key: key, number: r.number, alone: runsAlone(words)})
}

// runsAlone reports whether a command of the source must run outside a transaction.
func runsAlone(words []string) bool {
	switch strings.ToUpper(words[0]) {
	case "XSETID": // see sequence.rewind
		return true
	case "XTRIM": // with these options it works in steps, and a transaction would end it after the first
		return optionIndex(words, "DELREF") >= 0 || optionIndex(words, "ACKED") >= 0
	}
	return false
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
