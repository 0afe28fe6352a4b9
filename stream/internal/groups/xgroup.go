package groups

import (
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
)

// XGroup is XGROUP, which creates, moves and destroys consumer groups and their consumers.
var XGroup = keyspace.Command{
	Name: "xgroup", Arity: -2, Since: "5.0.0", Group: "stream",
	Summary:    "Creates, moves and destroys consumer groups.",
	Complexity: "As each subcommand says.",
	Categories: []string{"slow"},
	Subs: []*keyspace.Command{
		&XGroupCfgSet, &XGroupCreate, &XGroupCreateConsumer, &XGroupDelConsumer, &XGroupDestroy, &XGroupHelp, &XGroupSetID,
	},
}

var (
	errXGroupNoKey = resp.Err("ERR The XGROUP subcommand requires the key to exist. Note that for CREATE " +
		"you may want to use the MKSTREAM option to create an empty stream automatically.")
	errEntriesRead = resp.Err("ERR value for ENTRIESREAD must be positive or -1")
	errBusyGroup   = resp.Err("BUSYGROUP Consumer Group name already exists")
)

// XGroupTarget returns the stream and the group that a subcommand of XGROUP names. A missing
// stream or group is refused.
func XGroupTarget(tx *store.Tx, argv [][]byte) (*store.Head, *store.Group, *resp.Value, error) {
	h, g, refusal, err := tx.StreamGroup(argv[2], argv[3])
	switch {
	case err != nil || refusal != nil:
		return nil, nil, refusal, err
	case h == nil:
		return nil, nil, &errXGroupNoKey, nil
	case g == nil:
		return nil, nil, noGroupForKey(argv[2], argv[3]), nil
	}
	return h, g, nil, nil
}

// noGroupForKey is the refusal of XGROUP and XINFO CONSUMERS.
func noGroupForKey(key, group []byte) *resp.Value {
	e := resp.Err("NOGROUP No such consumer group '" + keyspace.InText(group) + "' for key name '" + keyspace.InText(key) + "'")
	return &e
}

// Existing is store.Tx.StreamGroup for XPENDING, XCLAIM and similar commands, which refuse a
// missing stream or group.
func Existing(tx *store.Tx, key, name []byte) (*store.Head, *store.Group, *resp.Value, error) {
	h, g, refusal, err := tx.StreamGroup(key, name)
	if g == nil && refusal == nil && err == nil {
		e := resp.Err("NOGROUP No such key '" + keyspace.InText(key) + "' or consumer group '" + keyspace.InText(name) + "'")
		refusal = &e
	}
	return h, g, refusal, err
}

// XGroupDestroy is XGROUP DESTROY key group. It deletes the group with its consumers and its pending entries, and
// answers 1, or 0 when there is no such group. Calls blocked on the group are answered
// NOGROUP.
var XGroupDestroy = keyspace.Command{
	Name: "xgroup|destroy", Arity: 4, Flags: command.Write, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW delete"},
	Usage:      "key groupname",
	Categories: []string{"write", "stream", "slow"}, Since: "5.0.0", Group: "stream",
	Summary:    "Deletes a group with its consumers and pending entries.",
	Complexity: "O(1), however many entries are pending: many records go with one range tombstone.",
	Work:       keyspace.Work{Fixed: 8 * keyspace.FewAdded},
	Run:        store.WithTx(runXGroupDestroy),
}

func runXGroupDestroy(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := tx.StreamGroup(argv[2], argv[3])
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil:
		return errXGroupNoKey, nil
	case g == nil:
		return resp.Int(0), nil
	}
	if err := tx.DestroyGroup(h, g); err != nil {
		return resp.Value{}, err
	}
	tx.Touch(argv[2])
	return resp.Int(1), nil
}

// XGroupCreateConsumer is XGROUP CREATECONSUMER key group consumer. It creates a consumer and answers 1, or 0 when it
// exists already.
var XGroupCreateConsumer = keyspace.Command{
	Name: "xgroup|createconsumer", Arity: 5, Flags: command.Write | command.DenyOOM, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW insert"},
	Usage:      "key groupname consumername",
	Categories: []string{"write", "stream", "slow"}, Since: "6.2.0", Group: "stream",
	Summary:    "Adds a consumer before its first read.",
	Complexity: "O(1)",
	Check:      func(argv [][]byte) *resp.Value { return command.CheckGroupNames(argv[3:]...) },
	Work:       keyspace.Work{Fixed: 50},
	Run:        store.WithTx(runXGroupCreateConsumer),
}

func runXGroupCreateConsumer(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := XGroupTarget(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	c, err := tx.Consumer(h, g, argv[4])
	if err != nil {
		return resp.Value{}, err
	}
	if c != nil {
		return resp.Int(0), nil
	}
	if _, err := tx.CreateConsumer(h, g, argv[4]); err != nil {
		return resp.Value{}, err
	}
	return resp.Int(1), nil
}

// XGroupDelConsumer is XGROUP DELCONSUMER key group consumer. It deletes the consumer and drops its pending entries.
// It answers their number. They are not delivered again, unless the group has a retry policy: then they are ready for the
// next consumer.
var XGroupDelConsumer = keyspace.Command{
	Name: "xgroup|delconsumer", Arity: 5, Flags: command.Write, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW delete"},
	Usage:      "key groupname consumername",
	Categories: []string{"write", "stream", "slow"}, Since: "5.0.0", Group: "stream",
	Summary:    "Deletes a consumer; its pending entries are lost to the group, unless it has retries.",
	Complexity: "O(N) for a consumer with N pending entries, up to 4,096; more are removed later.",
	Work:       keyspace.Work{Fixed: 10 * MakeRoomStep},
	Run:        store.WithTx(RunXGroupDelConsumer),
}

// RunXGroupDelConsumer runs [XGroupDelConsumer] with the words argv.
func RunXGroupDelConsumer(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	h, g, refusal, err := XGroupTarget(tx, argv)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	c, err := tx.Consumer(h, g, argv[4])
	if err != nil || c == nil {
		return resp.Int(0), err
	}
	n := c.Pending
	switch {
	case g.Retry.On():
		if err := giveBack(tx, h, g, c, MakeRoomStep); err != nil || c.Pending > 0 {
			return errGivingBack, err
		}
	case n > store.KeepLeftovers:
		if ok, err := makeRoomForLeftovers(tx, h, g); err != nil || !ok {
			return errLeftovers, err
		}
	}
	if err := tx.DeleteConsumer(h, g, c); err != nil {
		return resp.Value{}, err
	}
	return resp.Int(int64(n)), nil
}

// XGroupHelp is XGROUP HELP. It lists the subcommands.
var XGroupHelp = keyspace.Command{
	Name: "xgroup|help", Arity: 2, Flags: command.Loading | command.Stale, Since: "5.0.0", Group: "stream",
	Categories: []string{"stream", "slow"},
	Summary:    "Lists the subcommands, with a sentence on each.",
	Complexity: "O(1)",
	Run: store.WithTx(func(tx *store.Tx, _ [][]byte) (resp.Value, error) {
		fromLevel4 := func(lines ...string) []string {
			if tx.InScript && tx.Level < level.GroupLimits { // the script may store the reply
				return nil
			}
			return lines
		}
		return keyspace.HelpText(slices.Concat([]string{
			"XGROUP <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
			"CFGSET <key> <groupname> <option> <value> [<option> <value> ...]",
			"    Say when the group delivers entries again that were not acknowledged. Options:",
			"    * ACK-TIMEOUT <duration|OFF>",
			"      How long a consumer may take for an entry.",
			"    * BACKOFF <duration[,duration...]|OFF>",
			"      The pause after the first delivery, the second, and so on.",
			"    * MAX-DELIVERIES <n|OFF>",
			"      After how many deliveries an entry is given up.",
			"    * DEAD-LETTER <key|OFF>",
			"      The stream that gets such entries.",
			"    * DEAD-PAUSE <n|OFF>",
			"      After how many dead letters in a row the group pauses.",
			"    * FILTER <expression|OFF>",
			"      Which new entries the group delivers.",
			"    * PAUSED <YES|NO>",
			"      Whether consumers get nothing for now.",
		}, fromLevel4(
			"    * MAX-PENDING <n|OFF>",
			"      How many entries may be with consumers.",
			"    * RATE <n/duration|OFF>",
			"      How many deliveries the group makes in that time.",
			"    * KEY-PENDING <n|OFF>",
			"      How many entries of one key may be pending in a fair group.",
		), []string{
			"CREATE <key> <groupname> <id|$> [option]",
			"    Add a group that reads the entries after this ID. Options:",
			"    * MKSTREAM",
			"      Start an empty stream where there is none.",
			"    * ENTRIESREAD entries_read",
			"      Say how many entries the group has read, for its lag.",
			"    * ORDERED field",
			"      Keep at most one entry pending for each value of this field.",
		}, fromLevel4(
			"    * FAIR field",
			"      Serve the values of this field in turn.",
			"    * MAX-PENDING, RATE, KEY-PENDING",
			"      As in CFGSET.",
		), []string{
			"CREATECONSUMER <key> <groupname> <consumer>",
			"    Add a consumer before its first read.",
			"DELCONSUMER <key> <groupname> <consumer>",
			"    Delete a consumer and its pending entries.",
			"DESTROY <key> <groupname>",
			"    Delete a group with its consumers and pending entries.",
			"SETID <key> <groupname> <id|$> [ENTRIESREAD entries_read]",
			"    Let the group go on reading after this ID.",
			"HELP",
			"    List the subcommands.",
		})...), nil
	}),
}

// Attend returns the consumer of g with this name, which it creates if necessary, and
// records that the consumer tried to read at tx.NowMS.
func Attend(tx *store.Tx, h *store.Head, g *store.Group, name []byte) (*store.Consumer, error) {
	c, err := tx.Consumer(h, g, name)
	if err != nil {
		return nil, err
	}
	if c == nil {
		return tx.CreateConsumer(h, g, name)
	}
	c.SeenMS = tx.NowMS
	tx.ChangedConsumer(h, g, c)
	return c, nil
}
