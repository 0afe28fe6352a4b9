package generic

import (
	"errors"
	"strconv"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// OBJECT describes a value as an object in Redis's memory. Millrace has no such objects. It
// gives the answers that clients of Redis expect for a value of this kind.
var object = keyspace.Command{
	Name: "object", Arity: -2,
	Categories: []string{"slow"},
	Since:      "2.2.3", Group: "generic",
	Summary:    "Describes a value as Redis would keep it in memory.",
	Complexity: "As each subcommand says.",
	Subs: []*keyspace.Command{
		objectAbout("encoding", "2.2.3", "Names the encoding that Redis would choose for a value.", encoding),
		objectAbout("freq", "4.0.0", "Refused: no access frequency is tracked.", func(*keyspace.Tx, *keyspace.Key) (resp.Value, error) { return errNoFreq, nil }),
		objectAbout("idletime", "2.2.3", "Answers 0, because no access time is tracked.", func(*keyspace.Tx, *keyspace.Key) (resp.Value, error) { return resp.Int(0), nil }),
		objectAbout("refcount", "2.2.3", "Answers 1, because no value is shared.", func(*keyspace.Tx, *keyspace.Key) (resp.Value, error) { return resp.Int(1), nil }),
		&objectHelp,
	},
}

var errNoFreq = resp.Err("ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")

// objectAbout returns the subcommand OBJECT name key. It answers null for a missing key, and
// otherwise the result of about.
func objectAbout(name, since, summary string, about func(*keyspace.Tx, *keyspace.Key) (resp.Value, error)) *keyspace.Command {
	return &keyspace.Command{
		Name: "object|" + name, Usage: "key", Arity: 3, Tips: []string{"nondeterministic_output"}, Flags: command.ReadOnly,
		Keys:       command.Keys{First: 2, Last: 2, Step: 1, Access: "RO"},
		Categories: []string{"keyspace", "read", "slow"},
		Since:      since, Group: "generic", Summary: summary, Complexity: "O(1)",
		Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
			k, err := tx.Key(argv[2])
			if err != nil || k == nil {
				return resp.Null(), err
			}
			return about(tx, k)
		},
	}
}

// OBJECT HELP: lists the subcommands.
var objectHelp = keyspace.Command{
	Name: "object|help", Arity: 2, Flags: command.Loading | command.Stale,
	Categories: []string{"keyspace", "slow"},
	Since:      "6.2.0", Group: "generic",
	Summary:    "Lists the subcommands, with a sentence on each.",
	Complexity: "O(1)",
	Run: func(*keyspace.Tx, [][]byte) (resp.Value, error) {
		return keyspace.HelpText(
			"OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
			"ENCODING <key>",
			"    Name the encoding that Redis would choose for this value.",
			"FREQ <key>",
			"    Always refused: Millrace counts no accesses.",
			"IDLETIME <key>",
			"    Always 0: Millrace keeps no access times.",
			"REFCOUNT <key>",
			"    Always 1: keys share no values.",
			"HELP",
			"    List the subcommands.",
		), nil
	},
}

// MEMORY is a container of the state machine and of the router: MEMORY USAGE is here, and
// the other subcommands are the router's.
var memory = keyspace.Command{
	Name: "memory", Arity: -2,
	Categories: []string{"slow"},
	Since:      "4.0.0", Group: "server",
	Summary:    "Describes the use of memory.",
	Complexity: "As each subcommand says.",
	Subs:       []*keyspace.Command{&memoryUsage},
}

// MEMORY USAGE key [SAMPLES count]: answers the bytes of all records that belong to
// the key in one replica, before they are compressed. Of each kind of record that can be
// numerous, such as entries, it reads only count records and extrapolates from them. The
// default count is 5; with 0 it reads all records.
var memoryUsage = keyspace.Command{
	Name: "memory|usage", Arity: -3, Flags: command.ReadOnly,
	Usage:      "key [SAMPLES count:int]",
	Keys:       command.Keys{First: 2, Last: 2, Step: 1, Access: "RO"},
	Categories: []string{"read", "slow"},
	Since:      "4.0.0", Group: "server",
	Summary:    "Estimates the bytes that a key takes in one replica, before compression.",
	Complexity: "O(N) for N records that are read.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseMemoryUsage(argv)
		return refusal
	},
	Run: runMemoryUsage,
}

const (
	defaultMemorySamples = 5
	// maxMemorySamples bounds the sampled records of one kind, whatever SAMPLES says.
	maxMemorySamples = 10_000
)

var errMemoryRecords = resp.Err("ERR The value has more than " + strconv.Itoa(keyspace.MaxMeasured) + " records, too many to count them all. Use SAMPLES above 0")

// parseMemoryUsage returns the number of records of one kind to sample, or zero when all
// records are to be read.
func parseMemoryUsage(argv [][]byte) (samples int64, refusal *resp.Value) {
	samples = defaultMemorySamples
	for i := 3; i < len(argv); i += 2 {
		if !command.IsWord(argv[i], "SAMPLES") || i+1 == len(argv) {
			return 0, &command.ErrSyntax
		}
		var ok bool
		if samples, ok = command.ParseInt(argv[i+1]); !ok {
			return 0, &command.ErrNotInteger
		}
		if samples < 0 {
			return 0, &command.ErrSyntax
		}
	}
	return min(samples, maxMemorySamples), nil
}

func runMemoryUsage(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	samples, refusal := parseMemoryUsage(argv)
	if refusal != nil {
		return *refusal, nil
	}
	k, err := tx.Key(argv[2])
	if err != nil || k == nil {
		return resp.Null(), err
	}
	if err := tx.WriteOut(k); err != nil {
		return resp.Value{}, err
	}
	size := uint64(len(keyspace.MetaKey(k.Name)) + len(k.Append(nil)) + len(keyspace.IndexKey(k.Name)))
	if k.ExpireAtMS != 0 {
		size += uint64(len(keyspace.TimeKey(tx.FirstSlot, kv.SystemExpiry, k.ExpireAtMS, k.Name)))
	}
	n, err := tx.Types.Content(k).Size(tx, samples)
	if errors.Is(err, keyspace.ErrManyRecords) || errors.Is(err, keyspace.ErrReplySize) {
		return errMemoryRecords, nil
	}
	return resp.Int(int64(size + n)), err
}

func encoding(tx *keyspace.Tx, k *keyspace.Key) (resp.Value, error) {
	name, err := k.Value.Encoding(tx)
	return resp.BulkString(name), err
}
