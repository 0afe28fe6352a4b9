package streams

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE n] [TRIM-MAXLEN n] [TRIM-MAXBYTES bytes]
// [TRIM-MAXAGE duration] [TRIM-REFS KEEPREF | DELREF | ACKED] [FULL-BYTES bytes] [COMPACT field]
// [LOCAL-MAXBYTES bytes] [LOCAL-MAXAGE duration]: sets how long a stream remembers
// idempotent IDs, and how many for each producer. A change forgets all of them. The other options are Millrace's own. They
// say which entries the stream deletes by itself; see retention_policy.go and retention_compaction.go. OFF takes one back.
// The last two say which entries move to the bucket; see retention_local.go.
var xcfgset = keyspace.Command{
	Command: command.Command{
		Name: "xcfgset", Arity: -2, Flags: command.Write | command.Fast,
		Usage:      "key [IDMP-DURATION duration:int] [IDMP-MAXSIZE maxsize:int] [TRIM-MAXLEN maxlen] [TRIM-MAXBYTES maxbytes] [TRIM-MAXAGE maxage] [TRIM-REFS refs] [FULL-BYTES fullbytes] [COMPACT field] [LOCAL-MAXBYTES localbytes] [LOCAL-MAXAGE localage]",
		Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
		Categories: []string{"write", "stream", "fast"},
		Since:      "8.6.0", Group: "stream",
		Summary:    "Sets for how long a stream remembers idempotent IDs and how many of each producer, and which entries it deletes by itself or moves to the bucket.",
		Complexity: "O(1), however many idempotent IDs a change makes the stream forget.",
		Check:      resolver(resolveCfgSet).check,
		Resolve:    resolver(resolveCfgSet).resolve,
	},
	Work: keyspace.Work{Fixed: 50 + scheduledLooks},
	Run:  withTx(runXCfgSet),
}

// Refusals of XCFGSET.
var (
	errCfgNone          = resp.Err("ERR At least one parameter must be specified")
	errCfgDuration      = resp.Err("ERR IDMP-DURATION must be between 1 and 86400 seconds")
	errCfgDurationTwice = resp.Err("ERR IDMP-DURATION specified multiple times")
	errCfgSize          = resp.Err("ERR IDMP-MAXSIZE must be between 1 and 10000 entries")
	errCfgSizeTwice     = resp.Err("ERR IDMP-MAXSIZE specified multiple times")
)

func resolveCfgSet(argv [][]byte) ([][]byte, *resp.Value) { return plainOptions(argv, 2, len(argv)) }

// parseCfg reads the options. A zero result means that the option is not given. Check does not
// call it, because Redis looks at the key before the options.
func parseCfg(opts [][]byte) (seconds, size int64, change policyChange, refusal *resp.Value) {
	if len(opts) == 0 {
		return 0, 0, change, &errCfgNone
	}
	for i := 0; i < len(opts); i += 2 {
		field, lo, hi, twice, outside := &seconds, int64(MinIDMPSeconds), int64(MaxIDMPSeconds), &errCfgDurationTwice, &errCfgDuration
		switch {
		case i+1 >= len(opts):
			return 0, 0, change, &command.ErrSyntax
		case command.IsWord(opts[i], "COMPACT"):
			if refusal := change.setCompact(opts[i+1]); refusal != nil {
				return 0, 0, change, refusal
			}
			continue
		case isPolicyOption(opts[i]):
			if refusal := change.set(opts[i], opts[i+1]); refusal != nil {
				return 0, 0, change, refusal
			}
			continue
		case command.IsWord(opts[i], "IDMP-MAXSIZE"):
			field, lo, hi, twice, outside = &size, MinIDMPSize, MaxIDMPSize, &errCfgSizeTwice, &errCfgSize
		case !command.IsWord(opts[i], "IDMP-DURATION"):
			return 0, 0, change, &command.ErrSyntax
		}
		n, ok := command.ParseInt(opts[i+1])
		switch {
		case *field != 0:
			return 0, 0, change, twice
		case !ok:
			return 0, 0, change, &command.ErrNotInteger
		case n < lo || n > hi:
			return 0, 0, change, outside
		}
		*field = n
	}
	return seconds, size, change, nil
}

func runXCfgSet(tx *Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	seconds, size, change, refusal := parseCfg(argv[2:])
	if refusal != nil {
		return *refusal, nil
	}
	// A program may repeat its COMPACT while compaction waits.
	repeated := tx.compactionWaits(h) && !change.hasRefs && change.compact != nil && *change.compact == h.compaction.field
	if change.compactsUnacked(h) && !repeated {
		return errCompactAcked, nil
	}
	if refusal, err := tx.refuseLocal(h, &change); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if err := tx.changePolicy(h, &change); err != nil {
		return resp.Value{}, err
	}
	m := &h.IDMP
	want := *m
	if seconds != 0 {
		want.Seconds = uint64(seconds)
	}
	if size != 0 {
		want.MaxSize = uint64(size)
	}
	if want == *m {
		return resp.OK, nil
	}
	*m = want
	return resp.OK, tx.forgetAllIIDs(h)
}
