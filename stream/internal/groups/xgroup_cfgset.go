package groups

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// XGroupCfgSet is XGROUP CFGSET key group [ACK-TIMEOUT duration] [BACKOFF duration[,duration…]] [MAX-DELIVERIES n] [DEAD-LETTER key]
// [DEAD-PAUSE n] [PAUSED YES | NO] [FILTER expression] [MAX-PENDING n] [RATE n/duration] [KEY-PENDING n]. It sets the limits of a group
// (limits.go), when the group delivers pending entries again (store/retry.go), when it gives them up (deadletter.go), and which entries
// it passes over (filter.go). OFF takes an option back.
var XGroupCfgSet = keyspace.Command{
	Name: "xgroup|cfgset", Arity: -4, Flags: command.Write | command.DenyOOM | command.MovableKeys,
	Keys: command.Keys{ // dead letters are copies, so the user must have the right to read the stream
		First: 2, Last: 2, Step: 1, Find: protocol.CfgSetKeys, Keyword: "DEAD-LETTER", KeywordFrom: 4, Access: "RW access update; RW insert incomplete",
	},
	Usage:      "key groupname [ACK-TIMEOUT timeout] [BACKOFF pauses] [MAX-DELIVERIES deliveries] [DEAD-LETTER dead:key] [DEAD-PAUSE letters] [PAUSED paused:(YES|NO)] [FILTER expression] [MAX-PENDING pending] [RATE rate] [KEY-PENDING key-pending]",
	Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
	Summary:    "Sets the limits of a group, when it delivers entries again that were not acknowledged, and when it gives them up.",
	Complexity: "O(1); pending entries get their new times later.",
	Resolve:    protocol.Resolver(resolveGroupCfgSet).Resolve,
	Check:      func(argv [][]byte) *resp.Value { return checkGroupCfgSetAt(level.WrongUnitsAreRefused, argv) },
	CheckAt:    checkGroupCfgSetAt,
	Work:       keyspace.Work{Fixed: 50 + 2*maxCountedConsumers + 2*store.TablePages*store.PageSlots},
	Run:        store.WithTx(runXGroupCfgSet),
	AtLevel3:   func(argv [][]byte) [][]byte { return withoutLevel4Options(argv, 4, 2, createOptions...) },
}

func resolveGroupCfgSet(argv [][]byte) ([][]byte, *resp.Value) {
	return protocol.PlainOptions(argv, 4, len(argv))
}

// checkGroupCfgSetAt is entries.checkAddAt for XGROUP CFGSET. It leaves the numbers within range to the shard, because they may be stored.
func checkGroupCfgSetAt(featureLevel uint8, argv [][]byte) *resp.Value {
	refusal := checkGroupCfgSet(argv)
	if refusal == nil || featureLevel < level.WrongUnitsAreRefused {
		return refusal
	}
	for option := range slices.Chunk(argv[4:], 2) {
		err := protocol.CheckUnits(option, nil, 0)
		if err != nil && protocol.SetGroupOptions(option, &protocol.GroupRules{}) != nil {
			return protocol.WrongUnit(err)
		}
	}
	return refusal
}

func checkGroupCfgSet(argv [][]byte) *resp.Value {
	argv, refusal := resolveGroupCfgSet(argv)
	if refusal != nil {
		return refusal
	}
	return cmp.Or(refuseCreateOptions(argv), protocol.ParseGroupOptions(argv, &protocol.GroupRules{}))
}

// createOptions are the options of a group that only XGROUP CREATE takes.
var createOptions = []string{"FAIR", "ORDERED"}

// refuseCreateOptions returns the refusal of an XGROUP CFGSET that names one of createOptions, or nil.
func refuseCreateOptions(argv [][]byte) *resp.Value {
	for option := range slices.Chunk(argv[4:], 2) {
		for _, name := range createOptions {
			if command.IsWord(option[0], name) {
				return new(resp.Err("ERR " + name + " can only be given when a group is created, in XGROUP CREATE"))
			}
		}
	}
	return nil
}

func runXGroupCfgSet(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	var given protocol.GroupRules
	refusal := protocol.ParseGroupOptions(argv, &given)
	if refusal != nil {
		refusal = tx.Reworded(cmp.Or(refuseCreateOptions(argv), refusal), refusal)
	}
	if err := tx.Step(filter.CompileCost(given.Filter)); err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	h, g, refusal, err := CfgSetTarget(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.OK, Configure(tx, h, g, argv[4:])
}

// CfgSetTarget is XGroupTarget for an XGROUP CFGSET with valid options. It also refuses limits that the group cannot have.
func CfgSetTarget(tx *store.Tx, argv [][]byte) (*store.Head, *store.Group, *resp.Value, error) {
	h, g, refusal, err := XGroupTarget(tx, argv)
	switch {
	case g != nil:
		refusal = refuseLimits(tx, h, g.Fair(), argv[4:])
	case refusal == &errXGroupNoKey, refusal == &keyspace.ErrWrongType:
		refusal = tx.NamingKey(refusal, argv[2])
	}
	return h, g, refusal, err
}
