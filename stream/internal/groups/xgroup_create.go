package groups

import (
	"slices"
	"strconv"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XGroupCreate is XGROUP CREATE key group <id | $> [MKSTREAM] [ENTRIESREAD n] [ORDERED field | FAIR field] [MAX-PENDING n]
// [RATE n/duration] [KEY-PENDING n]. It creates a group that reads the entries after id. "$" is the greatest ID of the stream. For the
// options that Redis lacks, see store/ordered.go, store/ordered_fair.go and limits.go.
var XGroupCreate = keyspace.Command{
	Name: "xgroup|create", Arity: -5, Flags: command.Write | command.DenyOOM, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW insert"},
	Usage: "key groupname id:(id|new_id=$) [MKSTREAM] [ENTRIESREAD entries_read:int] [ORDERED field] [FAIR fair-field] [MAX-PENDING pending] [RATE rate] [KEY-PENDING key-pending]",
	History: []string{
		"7.0.0 `ENTRIESREAD` is new.",
	},
	Categories: []string{"write", "stream", "slow"}, Since: "5.0.0", Group: "stream",
	Summary:    "Adds a group, which reads the entries after an ID.",
	Complexity: "O(1)",
	Resolve:    protocol.Resolver(resolveGroupCreate).Resolve,
	Check: func(argv [][]byte) *resp.Value {
		argv, refusal := resolveGroupCreate(argv)
		if refusal != nil {
			return refusal
		}
		if _, refusal := parseXGroupOptions(argv, true); refusal != nil {
			return refusal
		}
		return command.CheckGroupNames(argv[3])
	},
	Work:     keyspace.Work{Fixed: 50 + LagRecords},
	Run:      store.WithTx(RunXGroupCreate),
	AtLevel3: func(argv [][]byte) [][]byte { return withoutLevel4Options(argv, 5, 1, "FAIR") }, // a field may have any name
}

// xgroupCreateMax is the greatest number of words of XGROUP CREATE in Redis. Redis counts them after it
// has looked at the stream, so Check does not.
const xgroupCreateMax = 8

// RunXGroupCreate runs [XGroupCreate] with the words argv.
func RunXGroupCreate(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	o, refusal := parseXGroupOptions(argv, true)
	if refusal != nil {
		return *refusal, nil
	}
	if o.ordered != nil && tx.Level < level.OrderedGroups {
		return ErrOrderedLevel, nil
	}
	h, g, refusal, err := tx.StreamGroup(argv[2], argv[3])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil && !o.mkStream:
		return errXGroupNoKey, nil
	case len(argv) > xgroupCreateMax+o.ownWords():
		return *protocol.BadSubcommand(argv), nil
	}
	rules := o.rules()
	refusal = refuseLimits(tx, h, o.fair != nil, rules)
	if refusal != nil && !h.IsPartition() { // its root has accepted them, and may have reached level 4 a moment earlier
		return *refusal, nil
	}
	var delivered streamid.ID
	if isLast := string(argv[4]) == "$"; isLast && h != nil {
		delivered = h.Last
	} else if !isLast {
		id, ok := protocol.ParseID(argv[4], 0)
		if !ok {
			return protocol.ErrInvalidID, nil
		}
		delivered = id
	}
	if h == nil && !o.hasEntriesRead { // a partitioned stream refuses that option, so an import that gives it means an ordinary stream
		if refusal := tx.RefuseNewStream(argv[2]); refusal != nil {
			return *refusal, nil
		}
	}
	if h == nil {
		if h, err = tx.CreateStream(argv[2]); err != nil {
			return resp.Value{}, err
		}
	}
	switch {
	case g != nil:
		return errBusyGroup, nil
	case h.GroupCount >= store.MaxGroups:
		return store.ErrManyGroups, nil
	}
	g = tx.CreateGroup(h, argv[3], delivered, entriesReadAtMost(h, o.entriesRead))
	SkipTo(tx, h, g, delivered)
	g.Misses.Missed = 0 // earlier trims are not its losses
	if err := countBehind(tx, h, g); err != nil {
		return resp.Value{}, err
	}
	switch {
	case o.ordered != nil:
		g.Order = store.NewOrdering(o.ordered)
	case o.fair != nil:
		g.Order = store.NewOrdering(o.fair)
	}
	if rules == nil {
		return resp.OK, nil
	}
	return resp.OK, Configure(tx, h, g, rules)
}

// resolveGroupCreate makes the value of RATE plain.
func resolveGroupCreate(argv [][]byte) ([][]byte, *resp.Value) {
	for i := 5; i+1 < len(argv); i++ {
		if command.IsWord(argv[i], "RATE") {
			return protocol.PlainOptions(argv, i, i+2)
		}
		if !command.IsWord(argv[i], "MKSTREAM") {
			i++
		}
	}
	return argv, nil
}

// withoutLevel4Options returns argv with "?" in place of the names of limits, and of some more options. It looks at every step-th
// word from an index on.
func withoutLevel4Options(argv [][]byte, from, step int, more ...string) [][]byte {
	argv = slices.Clone(argv)
	for i := from; i < len(argv); i += step {
		if isLimitOption(argv[i]) || slices.ContainsFunc(more, func(name string) bool { return command.IsWord(argv[i], name) }) {
			argv[i] = []byte("?")
		}
	}
	return argv
}

// XGroupSetID is XGROUP SETID key group <id | $> [ENTRIESREAD n]. It makes the group continue after id. As in
// Redis it wakes no blocked call, even if there are entries after id; the next XADD does. In a group
// with options of XGROUP CFGSET it wakes them, and so it does in an ordered group. That forgets its parked entries if the move
// is forwards or to "$"; for other moves, see ordered_rewind.go.
var XGroupSetID = keyspace.Command{
	Name: "xgroup|setid", Arity: -5, Flags: command.Write, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW update"},
	Usage: "key groupname id:(id|new_id=$) [ENTRIESREAD entries_read:int]",
	History: []string{
		"7.0.0 `ENTRIESREAD` is new.",
	},
	Categories: []string{"write", "stream", "slow"}, Since: "5.0.0", Group: "stream",
	Summary:    "Lets a group go on reading after another ID.",
	Complexity: "O(1)",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseXGroupOptions(argv, false)
		return refusal
	},
	Work: keyspace.Work{Fixed: 50 + 2*store.TablePages + LagRecords + 12*rewindStep},
	Run:  store.WithTx(RunXGroupSetID),
}

// xgroupSetIDMax is the greatest number of words of XGROUP SETID. Redis counts them after it
// has looked for the group, so Check does not.
const xgroupSetIDMax = 7

// RunXGroupSetID runs [XGroupSetID] with the words argv.
func RunXGroupSetID(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	o, refusal := parseXGroupOptions(argv, false)
	if refusal != nil {
		return *refusal, nil
	}
	h, g, refusal, err := XGroupTarget(tx, argv)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case len(argv) > xgroupSetIDMax:
		return *protocol.BadSubcommand(argv), nil
	}
	delivered, settleParked := h.Last, DropParked
	if string(argv[4]) != "$" {
		id, ok := protocol.ParseRangeID(argv[4], 0)
		if !ok {
			return protocol.ErrInvalidID, nil
		}
		delivered = id
		if keepsParked(tx, g, id) {
			settleParked = rewindParked
		}
	}
	SkipTo(tx, h, g, delivered)
	retention.LimitCareful(tx, h, g)
	g.EntriesRead = entriesReadAtMost(h, o.entriesRead)
	tx.ChangedGroup(h, g)
	if g.Retry != nil || g.Ordered() {
		tx.TouchKey(&h.Key)
	}
	return resp.OK, keyspace.FirstError(countBehind(tx, h, g), settleParked(tx, h, g))
}

// xgroupOptions holds the options of XGROUP CREATE and SETID.
type xgroupOptions struct {
	mkStream    bool
	entriesRead int64
	ordered     []byte   // the field of ORDERED; nil: none
	fair        []byte   // the field of FAIR; nil: none
	limits      [][]byte // options of XGROUP CFGSET with their values

	hasEntriesRead bool // also if it is -1
}

// ownWords returns the number of words of the options that Redis does not know.
func (o *xgroupOptions) ownWords() int {
	if o.ordered == nil && o.fair == nil {
		return len(o.limits)
	}
	return len(o.limits) + 2
}

// rules returns the options of XGROUP CFGSET that the new group gets. KEY-PENDING makes it fair.
func (o *xgroupOptions) rules() [][]byte {
	named := slices.ContainsFunc(o.limits, func(word []byte) bool { return command.IsWord(word, "KEY-PENDING") })
	if o.fair == nil || named {
		return o.limits
	}
	return append(o.limits, []byte("KEY-PENDING"), strconv.AppendInt(nil, store.FirstKeyPending, 10))
}

// parseXGroupOptions reads the options of XGROUP CREATE, or of SETID when create is false.
func parseXGroupOptions(argv [][]byte, create bool) (o xgroupOptions, refusal *resp.Value) {
	o.entriesRead = protocol.UnknownRead
	for i := 5; i < len(argv); i++ {
		switch {
		case create && command.IsWord(argv[i], "MKSTREAM"):
			o.mkStream = true
		case create && command.IsWord(argv[i], "ORDERED") && i+1 < len(argv) && o.ordered == nil:
			i++
			if o.ordered = argv[i]; len(o.ordered) == 0 || len(o.ordered) > MaxOrderedField {
				return o, &errOrderedField
			}
		case create && command.IsWord(argv[i], "FAIR") && i+1 < len(argv) && o.fair == nil:
			i++
			o.fair = argv[i]
			if len(o.fair) == 0 || len(o.fair) > MaxOrderedField {
				return o, &errFairField
			}
		case create && isLimitOption(argv[i]) && i+1 < len(argv):
			o.limits = append(o.limits, argv[i], argv[i+1])
			i++
		case command.IsWord(argv[i], "ENTRIESREAD") && i+1 < len(argv):
			i++
			n, ok := command.ParseInt(argv[i])
			if !ok {
				return o, &command.ErrNotInteger
			}
			if n < 0 && n != protocol.UnknownRead {
				return o, &errEntriesRead
			}
			o.entriesRead = n
			o.hasEntriesRead = true
		default:
			return o, protocol.BadSubcommand(argv)
		}
	}
	switch {
	case o.ordered != nil && o.fair != nil:
		return o, &errFairOrder
	case o.limits != nil:
		return o, protocol.SetGroupOptions(o.limits, &protocol.GroupRules{})
	}
	return o, nil
}

var (
	errFairField = resp.Err("ERR FAIR must name a field of 1 to 256 bytes")
	errFairNoAck = resp.Err("ERR NOACK is not supported in a fair group")
	errFairForce = resp.Err("ERR FORCE is not supported in a fair group")
	errFairOrder = resp.Err("ERR a group is either ORDERED or FAIR")
)

// entriesReadAtMost returns the number n of an ENTRIESREAD option, reduced to the number of
// entries ever added. As in Redis, that number may exceed the greatest int64.
func entriesReadAtMost(h *store.Head, n int64) int64 {
	if n != protocol.UnknownRead && uint64(n) > h.Added {
		return int64(h.Added)
	}
	return n
}
