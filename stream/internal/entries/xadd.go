package entries

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XAdd is XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] [MAXLEN | MINID [= | ~] threshold [LIMIT count]]
// [IFLAST id] [FENCE n] [EX s | PX ms | EXAT unix-s | PXAT unix-ms] [DELAY ms | AT unix-ms] * | id field value [field value …]: adds an
// entry, trims the stream, and answers the entry's ID. It answers null when the stream is missing and NOMKSTREAM is given. When the
// idempotent ID is known already, XADD adds nothing and answers the ID of the entry that was added with it. Only then it looks at IFLAST
// and FENCE (fence.go), so that a writer may repeat an XADD whose outcome it does not know. With DELAY or AT it answers a ticket, and the
// entry is added later (scheduled.go).
var XAdd = keyspace.Command{
	Name: "xadd", Arity: -5, Flags: command.Write | command.DenyOOM | command.Fast,
	Tips:  []string{"nondeterministic_output"},
	Usage: "key [NOMKSTREAM] condition:[KEEPREF|DELREF|ACKED] idmp:[IDMPAUTO pid | IDMP idmp-ids:(pid iid)] trim:[strategy:(MAXLEN|MINID) operator:[equal==|approximately=~] threshold [LIMIT count:int]] [IFLAST last-id] [FENCE fence:int] expiration:[EX seconds:int | PX milliseconds:int | EXAT unix-time-seconds:time | PXAT unix-time-milliseconds:time] later:[DELAY delay | AT due:time] id_or_auto:(auto_id=*|id) field_value:(field value)...",
	History: []string{
		"6.2.0 `NOMKSTREAM`, `MINID` and `LIMIT` are new.",
		"7.0.0 An ID can have its time only: `<ms>-*`.",
		"8.2.0 `KEEPREF`, `DELREF`, `ACKED` are new.",
		"8.6.0 `IDMP` and `IDMPAUTO` are new.",
	},
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW update"},
	Categories: []string{"write", "stream", "fast"},
	Since:      "5.0.0", Group: "stream",
	Summary:    "Adds an entry to the end of a stream, which need not exist before.",
	Complexity: "O(N) for an entry of N bytes, plus the trim, which costs as much as XTRIM.",
	Check:      func(argv [][]byte) *resp.Value { return checkAddAt(level.WrongUnitsAreRefused, argv) },
	Resolve:    protocol.Resolver(resolveXAdd).Resolve,
	CheckAt:    checkAddAt,
	Work:       retention.TrimWork,
	Run:        store.WithTx(runXAdd),
}

// Refusals of XADD.
var (
	errAddSmall     = resp.Err("ERR The ID specified in XADD is equal or smaller than the target stream top item")
	errAddExhausted = resp.Err("ERR The stream has exhausted the last possible ID, unable to add more items")
	errAddTooLarge  = resp.Err("ERR Elements are too large to be stored")
)

// checkAddAt is the Check of XADD at a feature level. A number in the wrong unit may be out of range too, and then the unit is named.
func checkAddAt(featureLevel uint8, argv [][]byte) *resp.Value {
	refusal := checkXAdd(argv)
	if refusal == nil || featureLevel < level.WrongUnitsAreRefused {
		return refusal
	}
	return cmp.Or(protocol.RefuseUnitsOfAdd(argv, 0), refusal)
}

func checkXAdd(argv [][]byte) *resp.Value {
	argv, refusal := resolveXAdd(argv)
	if refusal == nil {
		_, refusal = protocol.ParseAdd(argv)
	}
	return refusal
}

// resolveXAdd makes the value of DELAY or AT plain. Only protocol.ParseAdd can tell these options from fields with the same names.
func resolveXAdd(argv [][]byte) ([][]byte, *resp.Value) {
	isDelay := func(word []byte) bool { return command.IsWord(word, "DELAY") || command.IsWord(word, "AT") }
	if string(argv[2]) == "*" || !slices.ContainsFunc(argv[2:], isDelay) {
		return argv, nil
	}
	if a, _ := protocol.ParseAdd(argv); a.Delay.Index != 0 {
		return protocol.PlainOptions(argv, a.Delay.Index, a.Delay.Index+2)
	}
	return argv, nil
}

func runXAdd(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	argv, noSpace := UnmarkNoSpace(tx, argv)
	a, refusal := protocol.ParseAdd(argv)
	if refusal != nil {
		return *refusal, nil
	}
	a.TimedIID = a.HasTimedIID(tx.Level)
	h, refusal, err := tx.Stream(argv[1])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if h == nil && a.NoMkStream {
		return resp.Null(), nil
	}
	if h == nil && a.Auto { // a partition takes no other ID, so an import that names one means an ordinary stream
		if refusal := tx.RefuseNewStream(argv[1]); refusal != nil {
			return *refusal, nil
		}
	}
	var into *store.Head
	if h.IsPartition() && !tx.Mirroring {
		if refusal := a.UnfitForPartitions(); refusal != nil {
			return *refusal, nil
		}
		into = h
	}
	var last streamid.ID
	if h != nil {
		last = h.Last
		if a.PID != nil {
			if id, ok, err := knownIID(tx, h, &a); err != nil || ok {
				tx.KnewToken = ok
				return knownValue(tx, h, id), err
			}
		}
	}
	if refusal, err = refuseEntry(tx, h, &a); noSpace && err == nil && refusal == nil {
		refusal, err = refuseGrowth(tx, h, &a)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if a.Delay.DueMS(tx.NowMS) > tx.NowMS {
		return delay(tx, h, argv[1], &a)
	}
	id, refusal := PlaceEntry(&a, tx, into, last)
	if refusal != nil {
		return *refusal, nil
	}
	if h, err = Add(tx, h, argv[1], &a, id); err != nil {
		return resp.Value{}, err
	}
	if a.PID != nil {
		if err := rememberIID(tx, h, a.PID, a.IdempotentID(), id); err != nil {
			return resp.Value{}, err
		}
	}
	a.Trim.ByAdd = true
	if _, err := retention.TrimOrLeave(tx, h, a.Trim); err != nil {
		return resp.Value{}, err
	}
	return tx.NewID(id), nil
}

// refuseEntry returns the refusal of a new entry by the stream h, which may be missing, or nil.
func refuseEntry(tx *store.Tx, h *store.Head, a *protocol.AddArgs) (*resp.Value, error) {
	if h.IsPartition() && !tx.Mirroring {
		if refusal := refuseInPartition(h.Part, a, tx.NowMS, tx.Level); refusal != nil {
			return refusal, nil
		}
	}
	switch {
	case tx.Mirroring:
		return nil, nil
	case h == nil:
		return CheckCondition(&a.Cond, 0, streamid.ID{}), nil
	}
	if refusal := CheckCondition(&a.Cond, h.Fence, h.Last); refusal != nil || h.Policy == nil {
		return refusal, nil
	}
	if a.End.Text != nil && h.Tiered() {
		return &retention.ErrTierMixed, nil
	}
	return retention.RefuseFullAdd(tx, h, a)
}

var (
	errForeignKey   = resp.Err("WRONGPART The key of the entry belongs to another partition")
	errScalingDelay = resp.Err("TRYAGAIN The partitioned stream is being scaled, and takes no delayed entries meanwhile. The command was not done.")
)

// refuseInPartition returns the refusal of a new entry by the partition p at a feature level, or nil.
func refuseInPartition(p *store.PartHead, a *protocol.AddArgs, nowMS int64, at uint8) *resp.Value {
	switch {
	case !p.Holds(a.Words):
		return &errForeignKey
	case at < level.Handovers && p.Phase == store.PhaseScaling && a.Delay.DueMS(nowMS) > nowMS:
		return &errScalingDelay
	}
	return nil
}
