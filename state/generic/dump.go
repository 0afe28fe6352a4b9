package generic

import (
	"errors"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/base/limit"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/rdb"
)

// DUMP key: answers the value at key as a payload, which RESTORE reads here and in Redis,
// or null when there is none. The payload has no deadline.
var dump = keyspace.Command{
	Name: "dump", Arity: 2, Flags: command.ReadOnly,
	Tips:       []string{"nondeterministic_output"},
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"keyspace", "read", "slow"},
	Since:      "2.6.0", Group: "generic",
	Summary:    "Writes a value as a payload for RESTORE.",
	Complexity: "O(N) for a value of N bytes.",
	Run:        runDump,
}

func runDump(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	k, err := tx.Key(argv[1])
	if err != nil || k == nil {
		return resp.Null(), err
	}
	payload, refusal, err := tx.Types.Content(k).Dump(tx)
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		return keyspace.Refused(tx.DumpTooLarge())
	case err != nil:
		return resp.Value{}, fmt.Errorf("dump %q: %w", k.Name, err)
	case refusal != nil:
		return *refusal, nil
	}
	return resp.Bulk(payload), nil
}

// RESTORE key ttl payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]: creates a
// key from a payload that DUMP wrote, here or in Redis. IDLETIME and FREQ are checked and
// ignored, because they serve Redis's eviction.
var restore = keyspace.Command{
	Name: "restore", Arity: -4, Flags: command.Write | command.DenyOOM,
	Usage: "key ttl:int serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds:int] [FREQ frequency:int]",
	History: []string{
		"3.0.0 `REPLACE` is new.",
		"5.0.0 `ABSTTL` is new.",
		"5.0.0 `IDLETIME` and `FREQ` are new.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "OW update"},
	Categories: []string{"keyspace", "write", "slow", "dangerous"},
	Since:      "2.6.0", Group: "generic",
	Summary:    "Creates a key from a payload that DUMP wrote.",
	Complexity: "O(N) for a payload of N bytes.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseRestore(argv)
		return refusal
	},
	Work:     keyspace.Work{Fixed: 50 + 2*keyspace.PointDeleteMax + 2*keyspace.MaxRestoreRecords},
	Destroys: func(argv [][]byte, _ int) bool { return hasReplace(argv[4:]) },
	Run:      runRestore,
}

// Refusals of RESTORE.
var (
	errBusyKey         = resp.Err("BUSYKEY Target key name already exists.")
	errRestoreIdle     = resp.Err("ERR Invalid IDLETIME value, must be >= 0")
	errRestoreFreq     = resp.Err("ERR Invalid FREQ value, must be >= 0 and <= 255")
	errRestoreTTL      = resp.Err("ERR Invalid TTL value, must be >= 0")
	errRestoreChecksum = resp.Err("ERR DUMP payload version or checksum are wrong")
	errFieldTTL        = resp.Err("ERR a field of the hash has a time to live, which Millrace does not keep")
)

// restoreArgs holds the options of RESTORE.
type restoreArgs struct {
	replace  bool
	absolute bool // whether the time counts from the Unix epoch, rather than from now
}

func parseRestore(argv [][]byte) (a restoreArgs, refusal *resp.Value) {
	idle, freq := false, false
	for i := 4; i < len(argv); i++ {
		more := i+1 < len(argv)
		switch {
		case command.IsWord(argv[i], "REPLACE"):
			a.replace = true
		case command.IsWord(argv[i], "ABSTTL"):
			a.absolute = true
		case command.IsWord(argv[i], "IDLETIME") && more && !freq:
			idle = true
			i++
			if n, ok := command.ParseInt(argv[i]); !ok {
				return a, &command.ErrNotInteger
			} else if n < 0 {
				return a, &errRestoreIdle
			}
		case command.IsWord(argv[i], "FREQ") && more && !idle:
			freq = true
			i++
			if n, ok := command.ParseInt(argv[i]); !ok {
				return a, &command.ErrNotInteger
			} else if n < 0 || n > 255 {
				return a, &errRestoreFreq
			}
		default:
			return a, &command.ErrSyntax
		}
	}
	return a, nil
}

// expireAt returns the deadline that arg gives, or zero for none.
func (a *restoreArgs) expireAt(arg []byte, nowMS int64) (int64, *resp.Value) {
	ttl, ok := command.ParseInt(arg)
	switch {
	case !ok:
		return 0, &command.ErrNotInteger
	case ttl < 0:
		return 0, &errRestoreTTL
	case ttl == 0 || a.absolute:
		return ttl, nil
	}
	return nowMS + min(ttl, math.MaxInt64-nowMS), nil
}

func runRestore(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseRestore(argv)
	if refusal != nil {
		return *refusal, nil
	}
	key := argv[1]
	old, err := tx.Key(key)
	if err != nil {
		return resp.Value{}, err
	}
	if old != nil && !a.replace {
		return errBusyKey, nil
	}
	expireAtMS, refusal := a.expireAt(argv[2], tx.NowMS)
	if refusal != nil {
		return *refusal, nil
	}
	v, restorer, refusal := decodePayload(tx.Types, tx.Level, key, argv[3])
	if tx.Level < level.ListAndSetPayloads && (rdb.IsList(argv[3]) || rdb.IsSet(argv[3])) && refusal != &errRestoreChecksum {
		return keyspace.ErrRestoreFormat, nil // as the releases without lists and sets answer
	}
	if restorer != nil && restorer.Admit != nil {
		refusal, err = restorer.Admit(tx, key, &v, refusal)
	}
	expired := expireAtMS != 0 && expireAtMS <= tx.NowMS
	if err == nil && (refusal != nil || expired && v.String != nil) {
		err = tx.StepUnanswered(max(v.Memory, len(argv[3])) / keyspace.WriteUnit)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if v.Stream != nil {
		tx.HoldStreamCopy(key, v.Memory)
	}
	if v.String == nil { // str.Put takes the units of a string
		if err := tx.StepWrite(v.Memory); err != nil {
			return resp.Value{}, err
		}
	}
	if old != nil {
		if err := tx.Remove(old); err != nil {
			return resp.Value{}, err
		}
	}
	if expired { // so the key is not created
		return resp.OK, nil
	}
	if err := restorer.Create(tx, key, &v, expireAtMS); err != nil {
		return resp.Value{}, fmt.Errorf("restore %q: %w", key, err)
	}
	return resp.OK, nil
}

// RefusePayload returns the refusal that RESTORE has for a payload whatever the state is, or nil.
func RefusePayload(types keyspace.Types, key, payload []byte) *resp.Value {
	_, _, refusal := decodePayload(types, max(level.LargeValues, level.ShortBackLengths), key, payload)
	return refusal
}

// decodePayload reads a payload for key. r is nil if the payload is of no type; then there is a refusal.
func decodePayload(types keyspace.Types, featureLevel uint8, key, payload []byte) (v rdb.Value, r *keyspace.Restorer, refusal *resp.Value) {
	decode := rdb.Decode
	if featureLevel < level.ShortBackLengths {
		decode = rdb.DecodeLongForm
	}
	v, err := decode(payload, keyspace.DumpBudget(key))
	switch {
	case errors.Is(err, rdb.ErrFooter):
		return v, nil, &errRestoreChecksum
	case errors.Is(err, rdb.ErrFieldTTL):
		return v, nil, &errFieldTTL
	case errors.Is(err, rdb.ErrTooLarge):
		return v, nil, &keyspace.ErrDumpTooLarge
	}
	for _, t := range types {
		if r := t.Restorer; err == nil && r != nil && r.Holds(&v) {
			return v, r, r.Check(&v, limit.At(featureLevel).ValueBytes)
		}
	}
	return v, nil, &keyspace.ErrRestoreFormat
}
