package streams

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
)

// XSCHED sets, lists and cancels entries that are added to a stream later; see queue_scheduled.go.
var xsched = keyspace.Command{
	Command: command.Command{
		Name: "xsched", Arity: -2, Since: command.OwnSince, Group: "stream",
		Summary:    "Sets, lists and cancels entries that are added to a stream later.",
		Complexity: "As each subcommand says.",
		Categories: []string{"slow"},
	},
	Subs: []*keyspace.Command{&xschedCancel, &xschedHelp, &xschedList, &xschedSet},
}

// XSCHED HELP: lists the subcommands.
var xschedHelp = keyspace.Command{
	Command: command.Command{
		Name: "xsched|help", Arity: 2, Flags: command.Loading | command.Stale, Since: command.OwnSince, Group: "stream",
		Categories: []string{"stream", "slow"},
		Summary:    "Lists the subcommands, with a sentence on each.",
		Complexity: "O(1)",
	},
	Run: withTx(func(*Tx, [][]byte) (resp.Value, error) {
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
var xschedSet = keyspace.Command{
	Command: command.Command{
		Name: "xsched|set", Arity: -9, Flags: command.Write | command.DenyOOM, Keys: command.Keys{First: 2, Last: 2, Step: 1, Access: "RW update"},
		Usage:      "key name when:(EVERY period | CRON expression) [TZ zone] expiration:[EX seconds:int | PX milliseconds:int] [UNTIL until:time] auto_id=* field_value:(field value)...",
		Categories: []string{"write", "stream", "slow"}, Since: command.OwnSince, Group: "stream",
		Summary:    "Adds an entry to a stream again and again, with a period or at the times of a cron expression.",
		Complexity: "O(N) for an entry of N bytes.",
		Check:      checkSchedSet,
		Resolve:    resolver(resolveSchedSet).resolve,
		ResolveAt: func(featureLevel uint8, argv [][]byte) [][]byte {
			argv, _ = resolveSchedSetAt(featureLevel, argv)
			return argv
		},
	},
	Work: trimWork,
	Run:  withTx(runXSchedSet),
}

// The bounds of a repeating entry.
const (
	minEveryMS      = 1000
	maxScheduleName = 256
)

var (
	errEvery         = resp.Err("ERR EVERY must be between 1 second and 1 year")
	errScheduleName  = resp.Err("ERR the name of a schedule must have 1 to 256 bytes and not start with '@'")
	errNeverRuns     = resp.Err("ERR the schedule has no time that is still to come")
	errManyRepeating = resp.Err(fmt.Sprintf("FULL The stream has %d repeating entries. The command was not done.", maxRepeating))
)

func validScheduleName(name []byte) bool {
	return len(name) > 0 && len(name) <= maxScheduleName && name[0] != '@'
}

// schedArgs holds the arguments of XSCHED SET.
type schedArgs struct {
	scheduled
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
	argv, refusal := plainOptions(argv, 4, min(id, len(argv)))
	if refusal != nil {
		return argv, refusal
	}
	return resolveCron(featureLevel, argv)
}

// resolveCron adds the times of a cron expression to the words of an XSCHED SET. So only one node needs the parser and the table of
// time zones, and replicas with other versions of them compute the same. After a refusal the words are unchanged.
func resolveCron(featureLevel uint8, argv [][]byte) ([][]byte, *resp.Value) {
	a, refusal := parseSchedSet(argv)
	if refusal != nil || !a.cron || a.times != nil {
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
	if a.name = argv[3]; !validScheduleName(a.name) {
		return a, detail.Got(errScheduleName, a.name)
	}
	if a.cron = command.IsWord(argv[4], "CRON"); !a.cron {
		ms, ok := parseDuration(argv[5])
		switch a.everyMS = uint64(ms); {
		case !command.IsWord(argv[4], "EVERY"):
			return a, detail.Expected(command.ErrSyntax, "EVERY or CRON", argv[4])
		case !ok || ms < minEveryMS || ms > yearMS:
			return a, refuseValue(errEvery, "EVERY", argv[5])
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
	case len(words) > 2*(maxEntryFields-1): // promotion adds two fields
		return a, &errEntryFields
	}
	a.entry = appendEntry(nil, words[1:])
	return a, nil
}

// option reads an option of XSCHED SET.
func (a *schedArgs) option(word, value []byte) *resp.Value {
	switch seconds := command.IsWord(word, "EX"); {
	case (seconds || command.IsWord(word, "PX")) && a.ttlMS == 0:
		ttl := keyspace.DeadlineArg{Command: "xsched|set", Text: value, Seconds: seconds}
		ms, refusal := ttl.At(0)
		if refusal != nil {
			return detail.Got(*refusal, value)
		}
		a.ttlMS = uint64(ms)
	case command.IsWord(word, "UNTIL") && a.untilMS == 0:
		ms, ok := command.ParseInt(value)
		if a.untilMS = uint64(ms); !ok || ms < 1 {
			return detail.Attach(command.ErrNotInteger, "UNTIL "+detail.Quote(value))
		}
	case command.IsWord(word, "TZ") && a.cron && a.zone == nil:
		a.zone = value
	case string(word) == timesWord && a.cron && a.times == nil:
		a.times = value
	default:
		return detail.Unexpected(command.ErrSyntax, word)
	}
	return nil
}

func runXSchedSet(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseSchedSet(argv)
	if refusal != nil {
		return *refusal, nil
	}
	if !a.valid() || tx.lacksLevelForZone(&a.scheduled) { // the times are missing, or a client has made them up
		return command.ErrSyntax, nil
	}
	h, refusal, err := tx.namedStream(argv[2])
	if h != nil {
		refusal, err = tx.admitsSchedule(h, &a.scheduled)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	ticket, old, err := tx.findScheduled(h, a.name)
	if err = keyspace.FirstError(err, tx.Step(repeatUnits)); err != nil {
		return resp.Value{}, err
	}
	keptMS, rezoned := int64(ticket.MS), false
	if old != nil && !tx.hasEnded(ticket, old) {
		keptMS, rezoned = a.succeed(old, keptMS, tx.NowMS)
	}
	if h != nil && h.Fence != 0 && !rezoned { // it has passed the fence, so it is the same
		return resp.Int(int64(ticket.MS)), nil
	}
	_, dueMS, err := a.runs(tx.NowMS, tx.NowMS)
	sameRhythm := old != nil && old.everyMS == a.everyMS && bytes.Equal(old.times, a.times) && !tx.hasEnded(ticket, old)
	if (sameRhythm || rezoned) && !a.isOverAt(keptMS) {
		dueMS = keptMS
	}
	endedLongAgo := a.untilMS != 0 && int64(a.untilMS) < tx.NowMS-yearMS
	switch {
	case err != nil:
	case dueMS == 0 && endedLongAgo:
		return refuseTime(errNeverRuns, "UNTIL", int64(a.untilMS), "long past"), nil
	case dueMS == 0:
		return errNeverRuns, nil
	case old != nil:
		err = tx.unschedule(h, ticket, old)
	case h == nil:
		h, err = tx.createStream(argv[2])
	case h.sched.repeating >= maxRepeating:
		return errManyRepeating, nil
	}
	if err != nil {
		return resp.Value{}, err
	}
	return resp.Int(dueMS), tx.schedule(h, h.newTicket(dueMS), &a.scheduled)
}

// admitsSchedule is Tx.admits for a repeating entry. A program declares it at each start, so a full stream takes it in place of
// one that is no smaller, and a stream with a fence in place of the same one.
func (tx *Tx) admitsSchedule(h *Head, s *scheduled) (*resp.Value, error) {
	if s.expires() && h.tiered() {
		return &errTierMixed, nil
	}
	refusal, err := tx.admits(h)
	if err != nil || refusal == nil || tx.Level < level.Three {
		return refusal, err
	}
	_, old, err := tx.findScheduled(h, s.name)
	if old != nil && len(s.entry) <= len(old.entry) && (h.Fence == 0 || s.redeclares(old)) {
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
	Run: withTx(runXSchedList),
}

// The entries that one XSCHED LIST or CANCEL is about.
const (
	defaultSchedCount = 100
	maxSchedCount     = 1000
)

var (
	errSchedCount = resp.Err(fmt.Sprintf("ERR COUNT must be between 1 and %d", maxSchedCount))
	errSchedMany  = resp.Err(fmt.Sprintf("ERR XSCHED CANCEL takes at most %d tickets and names", maxSchedCount))
	errTicket     = resp.Err("ERR AFTER needs a ticket, such as @1733000060000-7")
)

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
	Run:  withTx(runXSchedCancel),
}

func runXSchedCancel(tx *Tx, argv [][]byte) (resp.Value, error) {
	if len(argv[3:]) > maxSchedCount {
		return errSchedMany, nil
	}
	h, refusal, err := tx.namedStream(argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	canceled := int64(0)
	for _, word := range argv[3:] {
		ticket, s, err := tx.findScheduled(h, word)
		if err == nil && s != nil && !h.handsOver(ticket) {
			canceled++
			err = tx.unschedule(h, ticket, s)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(canceled), nil
}

// schedListArgs holds the options of XSCHED LIST.
type schedListArgs struct {
	count int64
	after ID
	only  []byte // a ticket or a name; nil: all entries
	full  bool
}

// parseSchedList reads the options of XSCHED LIST. ONLY and FULL exist from level 3 on.
func parseSchedList(active uint8, words [][]byte) (a schedListArgs, refusal *resp.Value) {
	a.count = defaultSchedCount
	for len(words) > 0 {
		var ok bool
		used := 2
		switch {
		case len(words) > 1 && command.IsWord(words[0], "COUNT"):
			if a.count, ok = command.ParseInt(words[1]); !ok || a.count < 1 || a.count > maxSchedCount {
				return a, detail.Got(errSchedCount, words[1])
			}
		case len(words) > 1 && command.IsWord(words[0], "AFTER"):
			if a.after, ok = ParseTicket(words[1]); !ok {
				return a, detail.Got(errTicket, words[1])
			}
		case len(words) > 1 && command.IsWord(words[0], "ONLY") && active >= level.Three:
			a.only = append([]byte{}, words[1]...)
		case command.IsWord(words[0], "FULL") && active >= level.Three:
			a.full, used = true, 1
		case command.IsWord(words[0], "COUNT"), command.IsWord(words[0], "AFTER"), command.IsWord(words[0], "ONLY"):
			return a, detail.NoValue(command.ErrSyntax, words[0])
		default:
			return a, detail.Unexpected(command.ErrSyntax, words[0])
		}
		words = words[used:]
	}
	return a, nil
}

func runXSchedList(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := parseSchedList(tx.Level, argv[3:])
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.namedStream(argv[2])
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	if h == nil {
		return resp.Array(), nil
	}
	var rows []resp.Value
	size := tx.replySize()
	add := func(ticket ID, s *scheduled) error {
		row, err := tx.scheduledRow(ticket, s, a.full)
		rows = append(rows, row)
		return keyspace.FirstError(err, size.add(&rows[len(rows)-1]))
	}
	if a.only != nil {
		ticket, s, err := tx.findScheduled(h, a.only)
		if err == nil && s != nil && a.after.Less(ticket) {
			err = add(ticket, s)
		}
		return tx.sized(resp.Array(rows...), err)
	}
	err = tx.eachScheduled(h, a.after, func(ticket ID, record []byte) (bool, error) {
		s, err := decodeScheduled(record)
		if err != nil || ticket == a.after {
			return true, err
		}
		err = add(ticket, s)
		return int64(len(rows)) < a.count, err
	})
	return tx.sized(resp.Array(rows...), err)
}

// scheduledRow returns an element of the reply to XSCHED LIST.
func (tx *Tx) scheduledRow(ticket ID, s *scheduled, full bool) (resp.Value, error) {
	fields, err := entryElems(s.entry, 0)
	row := []resp.Value{ticketValue(ticket), resp.Int(int64(ticket.MS)), textOrNull(string(s.name)), resp.Array(fields...)}
	if err != nil || !full {
		return resp.Array(row...), err
	}
	expression, offset, zone, rules := resp.Null(), resp.Null(), resp.Null(), resp.Null()
	if len(s.times) > 0 {
		times, err := cron.Decode(s.times)
		if err = keyspace.FirstError(err, tx.Step(repeatUnits)); err != nil {
			return resp.Value{}, err
		}
		expression, offset = resp.BulkString(times.Expression()), resp.Int(times.OffsetAt(int64(ticket.MS)))
		zone, rules = textOrNull(times.Zone), textOrNull(times.Rules)
	}
	rule := []resp.Value{
		resp.BulkString("every-ms"), numberOrNull(s.everyMS),
		resp.BulkString("cron"), expression,
		resp.BulkString("utc-offset-minutes"), offset,
		resp.BulkString("until-ms"), numberOrNull(s.untilMS),
		resp.BulkString("ttl-ms"), numberOrNull(s.ttlMS),
		resp.BulkString("expire-at-ms"), numberOrNull(s.endMS),
	}
	if tx.Level >= level.SchedulesNameZones {
		rule = append(rule, resp.BulkString("tz"), zone, resp.BulkString("tz-rules"), rules)
	}
	return resp.Array(append(row, resp.Map(rule...))...), nil
}
