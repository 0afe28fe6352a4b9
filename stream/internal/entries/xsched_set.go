package entries

import (
	"bytes"
	"cmp"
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
)

// XSchedSet is XSCHED SET key name EVERY duration | CRON expression [TZ zone] [EX s | PX ms] [UNTIL unix-ms] * field value …: adds an entry
// again and again, and answers the first time in ms since the Unix epoch. It replaces the entry with this name. If that has the same
// times, its next one stays, so that a program may send the command at each start.
var XSchedSet = keyspace.Command{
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

// checkSchedSet is groups.checkGroupCfgSetAt for XSCHED SET. No script can run that, so it needs no level.
func checkSchedSet(argv [][]byte) *resp.Value {
	refusal := protocol.Resolver(resolveSchedSet).Check(argv)
	outOfRange := refusal != nil && bytes.Equal(refusal.Str, errEvery.Str)
	if !outOfRange {
		return refusal
	}
	return cmp.Or(protocol.WrongUnit(protocol.CheckUnits(argv[4:6], nil, 0)), refusal)
}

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
	} else if refusal == nil {
		refusal = tx.RefuseNewStream(argv[2])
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
	if err != nil || refusal == nil || tx.Level < level.SchedulesAreRedeclared {
		return refusal, err
	}
	_, old, err := FindScheduled(tx, h, s.Name)
	if old != nil && len(s.Entry) <= len(old.Entry) && (h.Fence == 0 || s.Redeclares(old)) {
		return nil, err
	}
	return refusal, err
}
