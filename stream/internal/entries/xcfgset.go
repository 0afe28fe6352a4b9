package entries

import (
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// XCfgSet is XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE n] [TRIM-MAXLEN n] [TRIM-MAXBYTES bytes]
// [TRIM-MAXAGE duration] [TRIM-REFS KEEPREF | DELREF | ACKED] [FULL-BYTES bytes] [COMPACT field]
// [DELETE-EMPTY duration] [LOCAL-MAXBYTES bytes] [LOCAL-MAXAGE duration]: sets how long a stream remembers
// idempotent IDs, and how many for each producer. A change forgets all of them. The other options are Millrace's own. They
// say which entries the stream deletes by itself; see protocol/xcfgset.go and retention/compaction.go. OFF takes one back.
// DELETE-EMPTY deletes the stream itself; see retention/empty.go. The last two say which entries move to the bucket; see retention/local.go.
var XCfgSet = keyspace.Command{
	Name: "xcfgset", Arity: -2, Flags: command.Write | command.Fast,
	Usage:      "key [IDMP-DURATION duration:int] [IDMP-MAXSIZE maxsize:int] [TRIM-MAXLEN maxlen] [TRIM-MAXBYTES maxbytes] [TRIM-MAXAGE maxage] [TRIM-REFS refs] [FULL-BYTES fullbytes] [COMPACT field] [DELETE-EMPTY emptyage] [LOCAL-MAXBYTES localbytes] [LOCAL-MAXAGE localage]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "stream", "fast"},
	Since:      "8.6.0", Group: "stream",
	Summary:    "Sets for how long a stream remembers idempotent IDs and how many of each producer, which entries it deletes by itself or moves to the bucket, and how long it may stay empty.",
	Complexity: "O(1), however many idempotent IDs a change makes the stream forget.",
	Check:      protocol.Resolver(resolveCfgSet).Check,
	Resolve:    protocol.Resolver(resolveCfgSet).Resolve,
	Work:       keyspace.Work{Fixed: 50 + retention.ScheduledLooks},
	Run:        store.WithTx(runXCfgSet),
}

func resolveCfgSet(argv [][]byte) ([][]byte, *resp.Value) {
	return protocol.PlainOptions(argv, 2, len(argv))
}

func runXCfgSet(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return keyspace.ErrNoSuchKey, nil
	}
	seconds, size, change, refusal := protocol.ParseCfgSet(argv[2:])
	if refusal == nil {
		refusal = retention.RefuseEmptyLevel(tx, &change)
	}
	if refusal != nil {
		return *refusal, nil
	}
	// A program may repeat its COMPACT while compaction waits.
	repeated := tx.CompactionWaits(h) && !change.HasRefs && change.Compact != nil && *change.Compact == h.Compaction.Field
	if retention.CompactsUnacked(&change, h) && !repeated {
		return retention.ErrCompactAcked, nil
	}
	if refusal, err := retention.RefuseLocal(tx, h, &change); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if err := retention.ChangePolicy(tx, h, &change); err != nil {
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
	return resp.OK, ForgetAllIIDs(tx, h)
}
