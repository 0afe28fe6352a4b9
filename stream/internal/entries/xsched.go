package entries

import (
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/cron"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XSCHED sets, lists and cancels entries that are added to a stream later; see scheduled.go.
var xsched = keyspace.Command{
	Name: "xsched", Arity: -2, Since: command.OwnSince, Group: "stream",
	Summary:    "Sets, lists and cancels entries that are added to a stream later.",
	Complexity: "As each subcommand says.",
	Categories: []string{"slow"},
	Subs:       []*keyspace.Command{&xschedCancel, &xschedHelp, &xschedList, &XSchedSet},
}

// XSCHED HELP: lists the subcommands.
var xschedHelp = keyspace.Command{
	Name: "xsched|help", Arity: 2, Flags: command.Loading | command.Stale, Since: command.OwnSince, Group: "stream",
	Categories: []string{"stream", "slow"},
	Summary:    "Lists the subcommands, with a sentence on each.",
	Complexity: "O(1)",
	Run: store.WithTx(func(*store.Tx, [][]byte) (resp.Value, error) {
		return keyspace.HelpText(
			"XSCHED <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
			"SET <key> <name> <EVERY duration|CRON expression [TZ zone]> [EX s|PX ms] [UNTIL unix-ms] * <field> <value> ...",
			"    Add an entry again and again. An older one with this name is replaced.",
			"LIST <key> [COUNT n] [AFTER ticket] [ONLY ticket|name] [FULL]",
			"    Show the delayed and the repeating entries, the next one first. FULL adds when they repeat and end.",
			"CANCEL <key> <ticket|name> [<ticket|name> ...]",
			"    Delete delayed or repeating entries.",
			"HELP",
			"    List the subcommands.",
		), nil
	}),
}

// XSCHED LIST key [COUNT n] [AFTER ticket] [ONLY ticket | name] [FULL]: answers [[ticket, due-ms, name or null, [field, value, …]], …] in the
// order of promotion. FULL adds a map to each row, which says when the entry repeats and ends.
var xschedList = keyspace.Command{
	Name: "xsched|list", Arity: -3, Flags: command.ReadOnly, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RO access"},
	Usage:      "key [COUNT count:int] [AFTER ticket] [ONLY ticket-or-name] [FULL]",
	Categories: []string{"read", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
	Summary:    "Lists the delayed and the repeating entries of a stream, the next one first.",
	Complexity: "O(N) for N entries in the answer.",
	Run:        store.WithTx(runXSchedList),
}

func runXSchedList(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := protocol.ParseSchedListAt(tx.Level, argv[3:])
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.NamedStream(argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if h == nil {
		return resp.Array(), nil
	}
	var rows []resp.Value
	size := ReplySize(tx)
	add := func(ticket streamid.ID, s *protocol.Scheduled) error {
		row, err := ScheduledRow(tx, ticket, s, a.Full)
		rows = append(rows, row)
		return keyspace.FirstError(err, size.Add(&rows[len(rows)-1]))
	}
	if a.Only != nil {
		ticket, s, err := FindScheduled(tx, h, a.Only)
		if err == nil && s != nil && a.After.Less(ticket) {
			err = add(ticket, s)
		}
		return SizedReply(tx, resp.Array(rows...), err)
	}
	err = tx.EachScheduled(h, a.After, func(ticket streamid.ID, record []byte) (bool, error) {
		s, err := protocol.DecodeScheduled(record)
		if err != nil || ticket == a.After {
			return true, err
		}
		err = add(ticket, s)
		return int64(len(rows)) < a.Count, err
	})
	return SizedReply(tx, resp.Array(rows...), err)
}

// ScheduledRow returns an element of the reply to XSCHED LIST.
func ScheduledRow(tx *store.Tx, ticket streamid.ID, s *protocol.Scheduled, full bool) (resp.Value, error) {
	fields, err := replyElems(s.Entry, 0)
	row := []resp.Value{TicketValue(ticket), resp.Int(int64(ticket.MS)), protocol.TextOrNull(string(s.Name)), resp.Array(fields...)}
	if err != nil || !full {
		return resp.Array(row...), err
	}
	expression, offset, zone, rules := resp.Null(), resp.Null(), resp.Null(), resp.Null()
	if len(s.Times) > 0 {
		times, err := cron.Decode(s.Times)
		if err = keyspace.FirstError(err, tx.Step(RepeatUnits)); err != nil {
			return resp.Value{}, err
		}
		expression, offset = resp.BulkString(times.Expression()), resp.Int(times.OffsetAt(int64(ticket.MS)))
		zone, rules = protocol.TextOrNull(times.Zone), protocol.TextOrNull(times.Rules)
	}
	rule := []resp.Value{
		resp.BulkString("every-ms"), protocol.NumberOrNull(s.EveryMS),
		resp.BulkString("cron"), expression,
		resp.BulkString("utc-offset-minutes"), offset,
		resp.BulkString("until-ms"), protocol.NumberOrNull(s.UntilMS),
		resp.BulkString("ttl-ms"), protocol.NumberOrNull(s.TTLMS),
		resp.BulkString("expire-at-ms"), protocol.NumberOrNull(s.EndMS),
	}
	if tx.Level >= level.SchedulesNameZones {
		rule = append(rule, resp.BulkString("tz"), zone, resp.BulkString("tz-rules"), rules)
	}
	return resp.Array(append(row, resp.Map(rule...))...), nil
}

// XSCHED CANCEL key ticket | name …: deletes scheduled entries, and answers how many there were. One that was promoted already does
// not count.
var xschedCancel = keyspace.Command{
	Name: "xsched|cancel", Arity: -4, Flags: command.Write | command.Large, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW delete"},
	Usage:      "key ticket-or-name...",
	Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
	Summary:    "Deletes delayed or repeating entries before they are added.",
	Complexity: "O(K) for K entries.",
	Work:       keyspace.ElementsWork,
	Run:        store.WithTx(runXSchedCancel),
}

var errSchedMany = resp.Err(fmt.Sprintf("ERR XSCHED CANCEL takes at most %d tickets and names", protocol.MaxSchedCount))

func runXSchedCancel(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	if len(argv[3:]) > protocol.MaxSchedCount {
		return errSchedMany, nil
	}
	h, refusal, err := tx.NamedStream(argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	canceled := int64(0)
	for _, word := range argv[3:] {
		ticket, s, err := FindScheduled(tx, h, word)
		if err == nil && s != nil && !handsOver(h, ticket) {
			canceled++
			err = Unschedule(tx, h, ticket, s)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(canceled), nil
}
