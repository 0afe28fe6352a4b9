package legacy

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/shard"
	"millrace/state"
	"millrace/stream/rdb"
)

// replayLevel is the level at which records are replayed. It is the closest to theirs, and its commands never change.
const replayLevel = 2

// replayer runs records of level 1 on today's state machine.
type replayer struct {
	shard   *shardData
	machine *state.State
	scratch scratch
	nowMS   int64

	// WATCH compares numbers of modifications. Both levels count the same events, but the machine begins to
	// count at zero. numbers has those of level 1 for the loaded keys, by the machine's; loaded is its count after the load.
	numbers map[uint64]uint64
	loaded  uint64
}

// replay copies the keys that the tail names to db, and runs the tail on them.
func (s *shardData) replay(ctx context.Context, db *pebble.DB) error {
	s.settings, s.replayed = s.state.settings, make(map[string]bool)
	r := &replayer{
		shard: s, machine: state.New(s.state.firstSlot, s.state.lastSlot), scratch: scratch{pebblekv.Reader{R: db}, db},
		nowMS: s.state.clockMS, numbers: map[uint64]uint64{0: 0},
	}
	r.machine.SetLevel(replayLevel)
	for i, name := range settingNames {
		if _, err := r.apply(words("_setting", name, fmt.Sprint(s.settings[i]))); err != nil {
			return err
		}
	}
	err := s.tail.eachCall(func(_ int64, call shard.RecordCall) error {
		for _, argv := range call.Commands {
			for _, name := range keysOf(argv) {
				if err := cmp.Or(ctx.Err(), r.load(name)); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.tail.eachCall(func(nowMS int64, call shard.RecordCall) error {
		r.nowMS = max(r.nowMS, nowMS)
		return cmp.Or(ctx.Err(), r.runCall(call.Commands))
	})
}

// keysOf returns the keys that a command names.
func keysOf(argv [][]byte) (keys [][]byte) {
	if nameOf(argv) == attend {
		return argv[min(attendKeys, len(argv)):]
	}
	if c, refusal := state.Lookup(argv); c != nil && refusal == nil {
		for _, i := range c.KeyIndexes(argv) {
			keys = append(keys, argv[i])
		}
	}
	return keys
}

// load copies a key from the state to the scratch database, unless that was done.
func (r *replayer) load(name []byte) error {
	if r.shard.replayed[string(name)] {
		return nil
	}
	if len(name) > keyspace.MaxKeyLen {
		return inexact("a command on a key of that length")
	}
	r.shard.replayed[string(name)] = true
	h, err := r.shard.state.head(name)
	if err != nil || h == nil || h.expireAtMS != 0 && h.expireAtMS <= r.nowMS {
		return err
	}
	if err := r.shard.state.withValue(h, func(k *rdb.Key) error { return r.machine.Load(r.scratch, r.nowMS, k) }); err != nil {
		return err
	}
	r.loaded, err = r.number(name)
	r.numbers[r.loaded] = h.modified
	return err
}

// number returns the machine's number of the last modification of a key, or 0 if it does not exist.
func (r *replayer) number(name []byte) (uint64, error) {
	v, err := r.apply(words("_modified", string(name)))
	if err != nil {
		return 0, err
	}
	return uint64(v.Elems[0].Int), nil
}

// runCall runs the commands of a call one by one, because level 1 has no budget for a transaction.
func (r *replayer) runCall(commands [][][]byte) error {
	for _, argv := range commands {
		if nameOf(argv) == "_watched" {
			if same, err := r.unchanged(argv[1:]); err != nil || !same {
				return err
			}
		} else if err := r.run(argv); err != nil {
			return err
		}
	}
	return nil
}

// unchanged reports whether keys still have the numbers that WATCH saw. watched has a key and its number in turn.
func (r *replayer) unchanged(watched [][]byte) (bool, error) {
	for i := 0; i+1 < len(watched); i += 2 {
		n, err := r.number(watched[i])
		old, known := r.numbers[n]
		if !known {
			old = r.shard.state.modified + n - r.loaded
		}
		if err != nil || strconv.FormatUint(old, 10) != string(watched[i+1]) {
			return false, err
		}
	}
	return true, nil
}

// apply runs one of today's commands. It returns an error if the command meets a limit that level 1 may not have had.
func (r *replayer) apply(argv [][]byte) (resp.Value, error) {
	replies, _, err := r.machine.Apply(r.scratch, r.nowMS, [][][]byte{argv})
	if err != nil {
		return resp.Value{}, err
	}
	reply := replies[0]
	if reply.IsErr() && isLimit(string(reply.Str)) {
		return reply, inexact(fmt.Sprintf("%.20s (%s)", argv[0], reply.Str))
	}
	reply, _, _ = resp.ParseValue(resp.Encode(reply, 2)) // as a client sees it
	err = r.machine.Flush(r.scratch)
	r.machine.Committed()
	r.machine.Touched()
	return reply, err
}

// inexact returns the error about a command that today's state machine may run differently.
func inexact(command string) error {
	return fmt.Errorf("%s is only in the log, and cannot be replayed exactly: %s", command, wayOut)
}

func nameOf(argv [][]byte) string { return strings.ToLower(string(argv[0])) }

func words(texts ...string) [][]byte {
	argv := make([][]byte, len(texts))
	for i, text := range texts {
		argv[i] = []byte(text)
	}
	return argv
}

// scratch is a kv.Batch that writes straight to its database, so that a large stream need not fit into memory.
type scratch struct {
	pebblekv.Reader
	db *pebble.DB
}

func (s scratch) Set(key, value []byte) error     { return s.db.Set(key, value, pebble.NoSync) }
func (s scratch) Delete(key []byte) error         { return s.db.Delete(key, pebble.NoSync) }
func (s scratch) DeleteRange(lo, hi []byte) error { return s.db.DeleteRange(lo, hi, pebble.NoSync) }
func (scratch) Mark() kv.Mark                     { return kv.Mark{} }

// Undo is called for a command whose reply is beyond today's budget.
func (scratch) Undo(kv.Mark) error { return inexact("a command with a very large reply") }
