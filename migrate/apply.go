package migrate

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"millrace/admin"
	"millrace/call"
	"millrace/command"
	"millrace/kv"
	"millrace/resp"
	"millrace/stream"
)

// Each command of the source must be applied exactly once, although the import or a leader may die at any moment. So each
// slot has a key with the offset of the last command for this slot, and a transaction changes both:
//
//	WATCH position, GET position, MULTI, the commands after that offset, SET position, EXEC
//
// WATCH keeps out a transaction that was in doubt and arrives late. Slots are independent, so they are worked on at once.

const (
	positionPrefix = "millrace-import:"
	// roundBytes bounds the commands that are sorted into slots together.
	roundBytes = 2 << 20
)

// slotTags has a hash tag for each slot.
var slotTags = sync.OnceValue(func() []string {
	tags := make([]string, kv.Slots)
	for i, left := 0, len(tags); left > 0; i++ {
		if tag := &tags[kv.Slot([]byte(strconv.Itoa(i)))]; *tag == "" {
			*tag, left = strconv.Itoa(i), left-1
		}
	}
	return tags
})

func (im *Import) positionKey(slot uint16) string {
	return positionPrefix + im.id + ":{" + slotTags()[slot] + "}"
}

func (im *Import) forgetPositions() error {
	words := []string{"DEL"}
	for slot := range uint16(kv.Slots) {
		if words = append(words, im.positionKey(slot)); slot%512 == 511 {
			if _, err := im.target.do(words...); err != nil {
				return err
			}
			words = words[:1]
		}
	}
	return nil
}

// place is a place in the commands of the source.
type place struct {
	Offset    int64 `json:"offset"`     // in bytes
	Elsewhere bool  `json:"elsewhere"`  // another database than 0 is selected
	LastWrite int64 `json:"last_write"` // the offset after the last command for a key that matches
	inMulti   bool
}

// step is a command for one slot. offset is the end of the source's command.
type step struct {
	words  []string
	key    string
	offset int64
}

// round collects steps, and applies them.
type round struct {
	*Import
	at    place
	steps map[uint16][]step
}

// apply applies some whole commands from the start of b, returns their bytes, and moves at behind them.
func (im *Import) apply(b []byte, at *place) (n int, err error) {
	r := &round{im, *at, make(map[uint16][]step)}
	for n < min(len(b), roundBytes) {
		v, size, err := resp.ParseValue(b[n:])
		if b[n] == '#' { // a remark in an append-only file
			v, size, err = resp.Value{}, bytes.IndexByte(b[n:], '\n')+1, nil
		}
		if _, broken := errors.AsType[*resp.ProtocolError](err); broken {
			return 0, fmt.Errorf("at offset %d: %w", r.at.Offset, err)
		}
		if err != nil || size == 0 {
			break // the rest has yet to come
		}
		n, r.at.Offset = n+size, r.at.Offset+int64(size)
		if err := r.take(plainHashSet(v.Elems)); err != nil {
			return 0, cmp.Or(r.flush(), err)
		}
	}
	if err := r.flush(); err != nil {
		return 0, err
	}
	*at = r.at
	return n, nil
}

// take makes the steps for a command.
func (r *round) take(elems []resp.Value) error {
	if len(elems) == 0 {
		return nil
	}
	argv, words := make([][]byte, len(elems)), make([]string, len(elems))
	for i, e := range elems {
		argv[i], words[i] = e.Str, string(e.Str)
	}
	name, first := strings.ToUpper(words[0]), words[min(1, len(words)-1)]
	cmd, refusal := stream.Lookup(argv)
	switch {
	case name == "MULTI" || name == "EXEC":
		r.at.inMulti = name == "MULTI"
		return nil
	case slices.Contains([]string{"PING", "REPLCONF", "PUBLISH", "SPUBLISH", "SCRIPT", "FUNCTION"}, name):
		return nil
	case name == "SELECT":
		r.at.Elsewhere = first != "0"
		return nil
	case name == "FLUSHALL" || name == "SWAPDB" || name == "FLUSHDB" && !r.at.Elsewhere:
		return fmt.Errorf("the source has run %s, which an import does not follow: begin anew", name)
	case cmd == nil || refusal != nil || cmd.Is(command.Internal) || len(cmd.KeyIndexes(argv)) == 0:
		if !r.Match.has(first) && !strings.HasPrefix(name, "EVAL") {
			return nil
		}
		return r.leaveOut("the command "+name, first)
	case r.at.Elsewhere:
		return r.leaveOut("commands in other databases than 0", first)
	}
	return r.split(name, words, cmd.KeyIndexes(argv))
}

// split makes a step for each slot of a command that Millrace has.
func (r *round) split(name string, words []string, keys []int) error {
	switch first := words[keys[0]]; name {
	case "DEL", "UNLINK":
		for _, i := range keys {
			r.step(words[i], "DEL", words[i])
		}
	case "MSET", "MSETNX", "MSETEX": // Redis sends only commands that have had an effect
		options := slices.DeleteFunc(words[min(keys[len(keys)-1]+2, len(words)):], func(w string) bool { return strings.EqualFold(w, "NX") })
		for _, i := range keys {
			r.step(words[i], slices.Concat([]string{"SET"}, words[i:min(i+2, len(words))], options)...)
		}
	case "RENAME", "RENAMENX", "COPY":
		return r.move(name, words)
	case "XADD", "XTRIM":
		plain, idmp := plainAppend(words)
		if r.step(first, plain...); idmp != nil {
			r.step(first, idmp...)
		}
	default:
		r.step(first, words...)
	}
	return nil
}

func (r *round) step(key string, words ...string) {
	if r.Match.has(key) {
		r.postpone(words)
		slot := kv.Slot([]byte(key))
		r.steps[slot], r.at.LastWrite = append(r.steps[slot], step{words, key, r.at.Offset}), r.at.Offset
	}
}

// move makes the steps for RENAME or COPY. Between slots, the value is read after all earlier commands, and written before all later ones.
func (r *round) move(name string, words []string) error {
	from, to := words[1], words[2]
	switch {
	case slices.ContainsFunc(words[3:], func(w string) bool { return strings.EqualFold(w, "DB") }):
		return r.leaveOut("COPY with DB", from)
	case !r.Match.has(to):
	case !r.Match.has(from):
		r.step(to, "DEL", to)
		return r.leaveOut(name+" of a key that does not match", to)
	case kv.Slot([]byte(from)) == kv.Slot([]byte(to)):
		r.step(to, words...)
		return nil
	default:
		if err := r.flush(); err != nil {
			return err
		}
		payload, err := r.target.do("DUMP", from)
		at, err2 := r.target.do("PEXPIRETIME", from)
		if err = cmp.Or(err, err2); err != nil {
			return fmt.Errorf("%s of %v: %w", name, admin.Text(from), err)
		}
		r.step(to, "RESTORE", to, fmt.Sprint(max(at.Int, 0)), string(payload.Str), "REPLACE", "ABSTTL")
		if err := r.flush(); err != nil {
			return err
		}
	}
	if name != "COPY" {
		r.step(from, "DEL", from)
	}
	return nil
}

// flush applies the steps.
func (r *round) flush() error {
	var g errgroup.Group
	g.SetLimit(connections)
	for slot, steps := range r.steps {
		g.Go(func() error { return r.applySlot(slot, steps, batchCommands) })
	}
	clear(r.steps)
	return g.Wait()
}

// applySlot applies steps in transactions of about most commands. If one is refused as a whole, its commands are tried one by one.
func (r *round) applySlot(slot uint16, steps []step, most int) error {
	for len(steps) > 0 {
		n, size := 1, bytesOf(steps[0].words)
		for ; n < len(steps) && (n < most && size < batchBytes || steps[n].offset == steps[n-1].offset); n++ {
			size += bytesOf(steps[n].words)
		}
		err := error(admin.Refusal("ERR it has more than 4 MiB"))
		if size <= call.MaxBytes {
			err = r.target.with(func(c *admin.Conn) error { return r.transact(c, r.positionKey(slot), steps[:n]) })
		}
		switch {
		case !admin.Refused(err, "ERR", "EXECABORT", "CROSSSLOT"):
		case most > 1:
			err = r.applySlot(slot, steps[:n], 1)
		default:
			err = r.refused(steps[0])
		}
		if err != nil {
			return err
		}
		steps = steps[n:]
	}
	return nil
}

func (r *round) refused(s step) error {
	return r.leaveOut("a refused "+strings.ToUpper(s.words[0]), s.key)
}

func (r *round) transact(c *admin.Conn, position string, steps []step) error {
	replies, err := c.Pipeline([]string{"UNWATCH"}, []string{"WATCH", position}, []string{"GET", position})
	if err = cmp.Or(err, firstRefusal(replies)); err != nil {
		return err
	}
	done, _ := strconv.ParseInt(string(replies[2].Str), 10, 64) // 0 without the key
	if steps = steps[sort.Search(len(steps), func(i int) bool { return steps[i].offset > done }):]; len(steps) == 0 {
		return nil
	}
	if _, err := c.Do("MULTI"); err != nil { // alone, because the commands after a refused one would run by themselves
		return err
	}
	var commands [][]string
	for _, s := range steps {
		commands = append(commands, s.words)
	}
	replies, err = c.Pipeline(append(commands, []string{"SET", position, fmt.Sprint(steps[len(steps)-1].offset)}, []string{"EXEC"})...)
	if err = cmp.Or(err, firstRefusal(replies)); err != nil {
		return err
	}
	exec := replies[len(replies)-1]
	if exec.IsNull() {
		return admin.Refusal("TRYAGAIN an earlier try has arrived late")
	}
	for i, s := range steps {
		if exec.Elems[i].IsErr() {
			err = cmp.Or(err, r.refused(s))
		} else {
			r.Add("commands", s.key)
		}
	}
	return err
}
