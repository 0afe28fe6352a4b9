package entries

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/keyspace"
	"millrace/internal/lang/cron"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// XSCHED sets, lists and cancels entries that are added to a stream later; see scheduled.go.
var xsched = keyspace.Command{
	Command: command.Command{
		Name: "xsched", Arity: -2, Since: command.OwnSince, Group: "stream",
		Summary:    "Sets, lists and cancels entries that are added to a stream later.",
		Complexity: "As each subcommand says.",
		Categories: []string{"slow"},
	},
	Subs: []*keyspace.Command{&xschedCancel, &xschedHelp, &xschedList, &XSchedSet},
}

// XSCHED HELP: lists the subcommands.
var xschedHelp = keyspace.Command{
	Command: command.Command{
		Name: "xsched|help", Arity: 2, Flags: command.Loading | command.Stale, Since: command.OwnSince, Group: "stream",
		Categories: []string{"stream", "slow"},
		Summary:    "Lists the subcommands, with a sentence on each.",
		Complexity: "O(1)",
	},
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

// XSCHED SET key name EVERY duration | CRON expression [TZ zone] [EX s | PX ms] [UNTIL unix-ms] * field value …: adds an entry
// again and again, and answers the first time in ms since the Unix epoch. It replaces the entry with this name. If that has the same
// times, its next one stays, so that a program may send the command at each start.
var XSchedSet = keyspace.Command{
	Command: command.Command{
		Name: "xsched|set", Arity: -9, Flags: command.Write | command.DenyOOM, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW update"},
		Usage:      "key name when:(EVERY period | CRON expression) [TZ zone] expiration:[EX seconds:int | PX milliseconds:int] [UNTIL until:time] auto_id=* field_value:(field value)...",
		Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
		Summary:    "Adds an entry to a stream again and again, with a period or at the times of a cron expression.",
		Complexity: "O(N) for an entry of N bytes.",
		Check:      checkSchedSet,
		Resolve:    protocol.Resolver(resolveSchedSet).Resolve,
		ResolveAt: func(featureLevel uint8, argv [][]byte) [][]byte {
			argv, _ = resolveSchedSetAt(featureLevel, argv)
			return argv
		},
	},
	Work: retention.TrimWork,
	Run:  store.WithTx(runXSchedSet),
}

var (
	errEvery         = resp.Err("ERR EVERY must be between 1 second and 1 year")
	errScheduleName  = resp.Err("ERR the name of a schedule must have 1 to 256 bytes and not start with '@'")
	errNeverRuns     = resp.Err("ERR the schedule has no time that is still to come")
	errManyRepeating = resp.Err(fmt.Sprintf("FULL The stream has %d repeating entries. The command was not done.", MaxRepeating))
)

// schedArgs holds the arguments of XSCHED SET.
type schedArgs struct {
	protocol.Scheduled
	cron bool
	zone []byte // nil: UTC
}

// timesWord is the option that resolveCron adds. Its value is a cron.Times.
const timesWord = "_TIMES"

// resolveSchedSet returns words that every level reads.
func resolveSchedSet(argv [][]byte) ([][]byte, *resp.Value) { return resolveSchedSetAt(0, argv) }

func resolveSchedSetAt(featureLevel uint8, argv [][]byte) ([][]byte, *resp.Value) {
	id := 4
	for id < len(argv) && string(argv[id]) != "*" {
		id += 2
	}
	argv, refusal := protocol.PlainOptions(argv, 4, min(id, len(argv)))
	if refusal != nil {
		return argv, refusal
	}
	return resolveCron(featureLevel, argv)
}

// resolveCron adds the times of a cron expression to the words of an XSCHED SET. So only one node needs the parser and the table of
// time zones, and replicas with other versions of them compute the same. After a refusal the words are unchanged.
func resolveCron(featureLevel uint8, argv [][]byte) ([][]byte, *resp.Value) {
	a, refusal := parseSchedSet(argv)
	if refusal != nil || !a.cron || a.Times != nil {
		return argv, refusal
	}
	compile := cron.Compile
	if featureLevel >= level.SchedulesNameZones {
		compile = cron.CompileNamed
	}
	times, err := compile(string(argv[5]), string(a.zone))
	if err != nil {
		return argv, new(resp.Err("ERR " + command.Printable([]byte(err.Error()), 256)))
	}
	return slices.Concat(argv[:6], [][]byte{[]byte(timesWord), times}, argv[6:]), nil
}

func parseSchedSet(argv [][]byte) (a schedArgs, refusal *resp.Value) {
	if a.Name = argv[3]; !protocol.ValidScheduleName(a.Name) {
		return a, detail.Got(errScheduleName, a.Name)
	}
	if a.cron = command.IsWord(argv[4], "CRON"); !a.cron {
		ms, ok := protocol.ParseDuration(argv[5])
		switch a.EveryMS = uint64(ms); {
		case !command.IsWord(argv[4], "EVERY"):
			return a, detail.Expected(command.ErrSyntax, "EVERY or CRON", argv[4])
		case !ok || ms < protocol.MinEveryMS || ms > protocol.YearMS:
			return a, protocol.RefuseValue(errEvery, "EVERY", argv[5])
		}
	}
	words := argv[6:]
	for ; len(words) > 1 && string(words[0]) != "*"; words = words[2:] {
		if refusal := a.option(words[0], words[1]); refusal != nil {
			return a, refusal
		}
	}
	switch {
	case len(words) < 3 || len(words)%2 == 0:
		return a, command.WrongArity("xsched|set")
	case len(words) > 2*(protocol.MaxEntryFields-1): // promotion adds two fields
		return a, &protocol.ErrEntryFields
	}
	a.Entry = protocol.AppendEntry(nil, words[1:])
	return a, nil
}

// option reads an option of XSCHED SET.
func (a *schedArgs) option(word, value []byte) *resp.Value {
	switch seconds := command.IsWord(word, "EX"); {
	case (seconds || command.IsWord(word, "PX")) && a.TTLMS == 0:
		ttl := keyspace.DeadlineArg{Command: "xsched|set", Text: value, Seconds: seconds}
		ms, refusal := ttl.At(0)
		if refusal != nil {
			return detail.Got(*refusal, value)
		}
		a.TTLMS = uint64(ms)
	case command.IsWord(word, "UNTIL") && a.UntilMS == 0:
		ms, ok := command.ParseInt(value)
		if a.UntilMS = uint64(ms); !ok || ms < 1 {
			return detail.Attach(command.ErrNotInteger, "UNTIL "+detail.Quote(value))
		}
	case command.IsWord(word, "TZ") && a.cron && a.zone == nil:
		a.zone = value
	case string(word) == timesWord && a.cron && a.Times == nil:
		a.Times = value
	default:
		return detail.Unexpected(command.ErrSyntax, word)
	}
	return nil
}

func runXSchedSet(tx *store.Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseSchedSet(argv)
	if refusal != nil {
		return *refusal, nil
	}
	if !a.Valid() || lacksLevelForZone(tx, &a.Scheduled) { // the times are missing, or a client has made them up
		return command.ErrSyntax, nil
	}
	h, refusal, err := tx.NamedStream(argv[2])
	if h != nil {
		refusal, err = admitsSchedule(tx, h, &a.Scheduled)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	ticket, old, err := FindScheduled(tx, h, a.Name)
	if err = keyspace.FirstError(err, tx.Step(RepeatUnits)); err != nil {
		return resp.Value{}, err
	}
	keptMS, rezoned := int64(ticket.MS), false
	if old != nil && !HasEnded(tx, ticket, old) {
		keptMS, rezoned = a.Succeed(old, keptMS, tx.NowMS)
	}
	if h != nil && h.Fence != 0 && !rezoned { // it has passed the fence, so it is the same
		return resp.Int(int64(ticket.MS)), nil
	}
	_, dueMS, err := a.Runs(tx.NowMS, tx.NowMS)
	sameRhythm := old != nil && old.EveryMS == a.EveryMS && bytes.Equal(old.Times, a.Times) && !HasEnded(tx, ticket, old)
	if (sameRhythm || rezoned) && !a.IsOverAt(keptMS) {
		dueMS = keptMS
	}
	endedLongAgo := a.UntilMS != 0 && int64(a.UntilMS) < tx.NowMS-protocol.YearMS
	switch {
	case err != nil:
	case dueMS == 0 && endedLongAgo:
		return refuseTime(errNeverRuns, "UNTIL", int64(a.UntilMS), "long past"), nil
	case dueMS == 0:
		return errNeverRuns, nil
	case old != nil:
		err = Unschedule(tx, h, ticket, old)
	case h == nil:
		h, err = tx.CreateStream(argv[2])
	case h.Sched.Repeating >= MaxRepeating:
		return errManyRepeating, nil
	}
	if err != nil {
		return resp.Value{}, err
	}
	return resp.Int(dueMS), Schedule(tx, h, h.NewTicket(dueMS), &a.Scheduled)
}

// admitsSchedule is retention.RefuseAppend for a repeating entry. A program declares it at each start, so a full stream takes it in place of
// one that is no smaller, and a stream with a fence in place of the same one.
func admitsSchedule(tx *store.Tx, h *store.Head, s *protocol.Scheduled) (*resp.Value, error) {
	if s.Expires() && h.Tiered() {
		return &retention.ErrTierMixed, nil
	}
	refusal, err := retention.RefuseAppend(tx, h)
	if err != nil || refusal == nil || tx.Level < level.Three {
		return refusal, err
	}
	_, old, err := FindScheduled(tx, h, s.Name)
	if old != nil && len(s.Entry) <= len(old.Entry) && (h.Fence == 0 || s.Redeclares(old)) {
		return nil, err
	}
	return refusal, err
}

// XSCHED LIST key [COUNT n] [AFTER ticket] [ONLY ticket | name] [FULL]: answers [[ticket, due-ms, name or null, [field, value, …]], …] in the
// order of promotion. FULL adds a map to each row, which says when the entry repeats and ends.
var xschedList = keyspace.Command{
	Command: command.Command{
		Name: "xsched|list", Arity: -3, Flags: command.ReadOnly, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RO access"},
		Usage:      "key [COUNT count:int] [AFTER ticket] [ONLY ticket-or-name] [FULL]",
		Categories: []string{"read", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
		Summary:    "Lists the delayed and the repeating entries of a stream, the next one first.",
		Complexity: "O(N) for N entries in the answer.",
	},
	Run: store.WithTx(runXSchedList),
}

var errSchedMany = resp.Err(fmt.Sprintf("ERR XSCHED CANCEL takes at most %d tickets and names", protocol.MaxSchedCount))

// XSCHED CANCEL key ticket | name …: deletes scheduled entries, and answers how many there were. One that was promoted already does
// not count.
var xschedCancel = keyspace.Command{
	Command: command.Command{
		Name: "xsched|cancel", Arity: -4, Flags: command.Write | command.Large, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW delete"},
		Usage:      "key ticket-or-name...",
		Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
		Summary:    "Deletes delayed or repeating entries before they are added.",
		Complexity: "O(K) for K entries.",
	},
	Work: keyspace.ElementsWork,
	Run:  store.WithTx(runXSchedCancel),
}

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

// Reply returns the reply [id, [field, value, …]]. It copies raw.
func Reply(id streamid.ID, raw []byte) (resp.Value, error) { return ReplyWith(id, raw, 0) }

// ReplyWith is Reply with extra more elements after the fields: Elems[2:],
// which the caller fills.
func ReplyWith(id streamid.ID, raw []byte, extra int) (resp.Value, error) {
	// Two allocations: one for the text of the ID and the copy, one for all elements.
	buf := id.Append(make([]byte, 0, 41+len(raw)))
	n := len(buf)
	buf = append(buf, raw...)
	elems, err := replyElems(buf[n:], 2+extra)
	if err != nil {
		return resp.Value{}, fmt.Errorf("entry %v: %w", id, err)
	}
	elems[0] = resp.Bulk(buf[:n:n])
	elems[1] = resp.Array(elems[2+extra:]...)
	return resp.Array(elems[: 2+extra : 2+extra]...), nil
}

// replyElems returns the fields and values of raw as reply elements, after head empty
// elements that the caller fills. They share memory with raw.
func replyElems(raw []byte, head int) ([]resp.Value, error) {
	r := keyspace.NewReader(raw)
	pairs := r.Uvarint()
	if pairs > uint64(len(raw)) {
		return nil, fmt.Errorf("stream: entry of %d bytes claims %d fields", len(raw), pairs)
	}
	elems := make([]resp.Value, head, head+2*int(pairs))
	for range 2 * pairs {
		elems = append(elems, resp.Bulk(r.Bytes()))
	}
	protocol.ReadEnd(&r)
	if !r.Done() {
		return nil, fmt.Errorf("stream: entry of %d bytes cannot be decoded", len(raw))
	}
	return elems, nil
}

// IDReply returns id as a bulk string.
func IDReply(id streamid.ID) resp.Value { return resp.Bulk(id.Append(make([]byte, 0, 24))) }

// handsOver reports whether the scheduled entry with a ticket may have been added to another partition already. h may be any stream.
func handsOver(h *store.Head, ticket streamid.ID) bool {
	return h.IsPartition() && !h.Part.Family.Handed.IsZero() && !h.Part.Family.Handed.Less(ticket)
}
