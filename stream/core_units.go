package streams

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/detail"
	"millrace/internal/format/ownerror"
	"millrace/internal/format/timeunit"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A command with a number in the wrong unit is refused before it runs; package timeunit recognizes such numbers.
//
// A value that is in force already passes, because it changes nothing. So a program can send back what XINFO shows, and can
// repeat at each start what it has set under an earlier release. Mirrors, RESTORE and the later steps of a partitioned
// stream's change only copy stored values, so they are not checked.

// RefuseUnits returns the refusal of a command that has a number in the wrong unit, or nil.
func (tx *Tx) RefuseUnits(c *keyspace.Command, argv [][]byte) (*resp.Value, error) {
	if tx.Level < level.WrongUnitsAreRefused || tx.mirroring {
		return nil, nil
	}
	switch c {
	case &xadd:
		argv, _ = tx.unmark(argv)
		return RefuseUnitsOfAdd(argv, tx.NowMS), nil
	case &xnack:
		if i := nackDelayIndex(argv); i > 0 {
			return wrongUnit(timeunit.Check(argv[i], argv[i+1], tx.NowMS)), nil
		}
	case &xcfgset:
		return tx.refuseNewUnits(argv[2:], func() (storedTimes, error) { return tx.timesOfStream(argv[1]) })
	case &xgroupCfgSet:
		return tx.refuseNewUnits(argv[4:], func() (storedTimes, error) { return tx.timesOfGroup(argv[2], argv[3]) })
	case &xschedSet:
		return tx.refuseNewUnits(argv[4:], func() (storedTimes, error) { return tx.timesOfSchedule(argv[2], argv[3]) })
	case &xchange:
		if inner, refusal := tx.Machine.Lookup(argv[2:]); refusal == nil {
			return tx.RefuseUnits(inner, argv[2:])
		}
	}
	return nil, nil
}

// RefuseUnitsOfAdd is Tx.RefuseUnits for an XADD, which needs no state.
func RefuseUnitsOfAdd(argv [][]byte, nowMS int64) *resp.Value {
	if string(argv[2]) == "*" || !slices.ContainsFunc(argv[2:], isTimeOfAdd) {
		return nil
	}
	a, refusal := parseAdd(argv)    // only this can tell an option from a field with the same name
	if i := a.delay.index; i != 0 { // the refusal may be that it is out of range
		if err := timeunit.Check(argv[i], argv[i+1], nowMS); err != nil {
			return wrongUnit(err)
		}
	}
	if refusal != nil || a.end.Text == nil || a.end.Relative {
		return nil
	}
	option := "PXAT"
	if a.end.Seconds {
		option = "EXAT"
	}
	return wrongUnit(timeunit.Check([]byte(option), a.end.Text, nowMS))
}

// checkAddAt is the Check of XADD at a feature level. A number in the wrong unit may be out of range too, and then the unit is named.
func checkAddAt(featureLevel uint8, argv [][]byte) *resp.Value {
	refusal := checkXAdd(argv)
	if refusal == nil || featureLevel < level.WrongUnitsAreRefused {
		return refusal
	}
	return cmp.Or(RefuseUnitsOfAdd(argv, 0), refusal)
}

// checkGroupCfgSetAt is checkAddAt for XGROUP CFGSET. It leaves the numbers within range to the shard, because they may be stored.
func checkGroupCfgSetAt(featureLevel uint8, argv [][]byte) *resp.Value {
	refusal := checkGroupCfgSet(argv)
	if refusal == nil || featureLevel < level.WrongUnitsAreRefused {
		return refusal
	}
	for option := range slices.Chunk(argv[4:], 2) {
		err := checkUnits(option, nil, 0)
		if err != nil && setGroupOptions(option, &groupRules{}) != nil {
			return wrongUnit(err)
		}
	}
	return refusal
}

// checkSchedSet is checkGroupCfgSetAt for XSCHED SET. No script can run that, so it needs no level.
func checkSchedSet(argv [][]byte) *resp.Value {
	refusal := resolver(resolveSchedSet).check(argv)
	outOfRange := refusal != nil && bytes.Equal(refusal.Str, errEvery.Str)
	if !outOfRange {
		return refusal
	}
	return cmp.Or(wrongUnit(checkUnits(argv[4:6], nil, 0)), refusal)
}

func isTimeOfAdd(word []byte) bool {
	return command.IsWord(word, "DELAY") || command.IsWord(word, "AT") || command.IsWord(word, "PXAT") || command.IsWord(word, "EXAT")
}

// RefuseUnitsOfPolicies returns the refusal of a plain text of stream-policies that is to replace the text stored, or nil. The
// router asks, because all shards must take a text or none, and because it copies stored rules between them.
func RefuseUnitsOfPolicies(text, stored []byte) *resp.Value {
	before, _ := parsePolicies(stored)
	number := 0
	for rule := range bytes.SplitSeq(text, []byte(";")) {
		args := bytes.Fields(rule)
		if len(args) == 0 {
			continue
		}
		number++
		var times storedTimes
		if i := slices.IndexFunc(before, func(r policyRule) bool { return bytes.Equal(r.pattern, args[0]) }); i >= 0 {
			times = timesOfRules(&before[i].rules)
		}
		if err := checkUnits(args[1:], times, 0); err != nil {
			return keyspace.SettingRefusal(PoliciesSetting, fmt.Sprintf("rule %d: %v", number, err))
		}
	}
	return nil
}

// wrongUnit turns an error of timeunit.Check into a refusal, and nil into nil.
func wrongUnit(err error) *resp.Value {
	if err == nil {
		return nil
	}
	return new(resp.Err("ERR " + ownerror.WrongUnit + err.Error()))
}

// refuseNewUnits checks options and their values. It calls load only if one of them is suspect.
func (tx *Tx) refuseNewUnits(options [][]byte, load func() (storedTimes, error)) (*resp.Value, error) {
	if checkUnits(options, nil, tx.NowMS) == nil {
		return nil, nil
	}
	stored, err := load()
	if err != nil {
		return nil, err
	}
	return wrongUnit(checkUnits(options, stored, tx.NowMS)), nil
}

// checkUnits checks options and their values in turn, up to the "*" with which an entry begins. It skips stored values.
func checkUnits(options [][]byte, stored storedTimes, nowMS int64) error {
	for ; len(options) >= 2 && string(options[0]) != "*"; options = options[2:] {
		if err := timeunit.Check(options[0], options[1], nowMS); err != nil && !stored.has(options[0], options[1]) {
			return err
		}
	}
	return nil
}

// storedTimes has the milliseconds of the options that are in force, by their names in capitals. Only BACKOFF has several.
type storedTimes map[string][]uint64

// has reports whether an option has a value already.
func (s storedTimes) has(option, value []byte) bool {
	var given []uint64
	for item := range bytes.SplitSeq(value, []byte(",")) {
		ms, _ := parseDuration(item)
		given = append(given, uint64(ms))
	}
	return slices.Equal(given, s[string(bytes.ToUpper(option))])
}

func timesOfRules(rules *ruleSet) storedTimes {
	maxAgeMS, _ := rules.maxAgeMS.get()
	localAgeMS, _ := rules.localAgeMS.get()
	return storedTimes{"TRIM-MAXAGE": {maxAgeMS}, "LOCAL-MAXAGE": {localAgeMS}}
}

func (tx *Tx) timesOfStream(key []byte) (storedTimes, error) {
	h, _, err := tx.stream(key)
	if err != nil || h == nil || h.policy == nil {
		return nil, err
	}
	return timesOfRules(&h.policy.ruleSet), nil
}

func (tx *Tx) timesOfGroup(key, name []byte) (storedTimes, error) {
	_, g, _, err := tx.streamGroup(key, name)
	if err != nil || g == nil || g.retry == nil {
		return nil, err
	}
	return storedTimes{"ACK-TIMEOUT": {g.retry.ackTimeoutMS}, "BACKOFF": g.retry.backoffMS}, nil
}

func (tx *Tx) timesOfSchedule(key, name []byte) (storedTimes, error) {
	h, _, err := tx.stream(key)
	if err != nil {
		return nil, err
	}
	_, s, err := tx.findScheduled(h, name)
	if err != nil || s == nil {
		return nil, err
	}
	return storedTimes{"EVERY": {s.everyMS}, "UNTIL": {s.untilMS}}, nil
}

// durationOptions are the options whose value is a duration, or a list of them.
var durationOptions = []string{"ACK-TIMEOUT", "BACKOFF", "DELAY", "EVERY", "TRIM-MAXAGE", "LOCAL-MAXAGE"}

// refuseValue attaches the value of an option to its refusal. If that is a duration with a bare number, it names the unit too.
func refuseValue(refusal resp.Value, option string, value []byte) *resp.Value {
	if slices.Contains(durationOptions, option) {
		for item := range bytes.SplitSeq(value, []byte(",")) {
			if n, bare := command.ParseInt(item); bare && n > 0 {
				return detail.Attach(refusal, "got "+detail.Quote(value)+"; a bare number counts milliseconds, so write a unit, as in 30s")
			}
		}
	}
	return detail.Got(refusal, value)
}

// refuseTime attaches a time that is out of range to its refusal, with its unit.
func refuseTime(refusal resp.Value, option string, unixMS int64, fault string) resp.Value {
	return *detail.Attach(refusal, fmt.Sprintf("%s %d is %s; it counts milliseconds since 1970", option, unixMS, fault))
}
