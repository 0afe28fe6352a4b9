package retention

import (
	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// XTRIM key MAXLEN | MINID [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]: deletes entries from the start of a stream and
// answers their number. trim.go decides how.
var xtrim = keyspace.Command{
	Name: "xtrim", Arity: -4, Flags: command.Write,
	Tips:  []string{"nondeterministic_output"},
	Usage: "key trim:(strategy:(MAXLEN|MINID) operator:[equal==|approximately=~] threshold [LIMIT count:int]) condition:[KEEPREF|DELREF|ACKED]",
	History: []string{
		"6.2.0 `MINID` and `LIMIT` are new.",
		"8.2.0 `KEEPREF`, `DELREF`, `ACKED` are new.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "stream", "slow"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Removes the oldest entries of a stream.",
	Complexity: "O(C) for C chunks that go, plus the entries of one chunk; with DELREF or ACKED, O(N*G) for N entries and G groups.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := protocol.ParseTrim(argv)
		return refusal
	},
	Work: TrimWork,
	Run:  store.WithTx(runXTrim),
}

// TrimWork is the bound of XTRIM, and of an XADD that trims. Trims without DELREF and ACKED read
// records of chunks instead.
var TrimWork = keyspace.Work{Fixed: 100 + max(3*maxTrimWork/2, 3*protocol.MaxTrimChunks+store.RangeDeleteMin)}

func runXTrim(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	last := argv[len(argv)-1]
	byAdd := string(last) == protocol.OfAddMark && tx.Level >= level.AddsTrimAllPartitions
	if byAdd || protocol.IsStepMark(last) {
		argv = argv[:len(argv)-1]
	}
	t, refusal := protocol.ParseTrim(argv)
	if refusal != nil {
		return *refusal, nil
	}
	t.ByAdd = byAdd
	h, refusal, err := tx.Stream(argv[1])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case protocol.IsStepMark(last):
		return trimStep(tx, argv[1], h, t, last)
	case h == nil:
		return resp.Int(0), nil
	}
	n, err := TrimOrLeave(tx, h, t)
	return resp.Int(int64(n)), err
}
