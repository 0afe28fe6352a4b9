package protocol

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/format/detail"
	"millrace/internal/format/ownerror"
	"millrace/internal/format/timeunit"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// RefuseUnitsOfAdd returns the refusal of an XADD whose delay or deadline is a number in the wrong unit, or nil. Unlike other
// commands (stream/units.go), XADD needs no stored state for this check.
func RefuseUnitsOfAdd(argv [][]byte, nowMS int64) *resp.Value {
	if string(argv[2]) == "*" || !slices.ContainsFunc(argv[2:], isTimeOfAdd) {
		return nil
	}
	a, refusal := ParseAdd(argv)    // only this can tell an option from a field with the same name
	if i := a.Delay.Index; i != 0 { // the refusal may be that it is out of range
		if err := timeunit.Check(argv[i], argv[i+1], nowMS); err != nil {
			return WrongUnit(err)
		}
	}
	if refusal != nil || a.End.Text == nil || a.End.Relative {
		return nil
	}
	option := "PXAT"
	if a.End.Seconds {
		option = "EXAT"
	}
	return WrongUnit(timeunit.Check([]byte(option), a.End.Text, nowMS))
}

func isTimeOfAdd(word []byte) bool {
	return command.IsWord(word, "DELAY") || command.IsWord(word, "AT") || command.IsWord(word, "PXAT") || command.IsWord(word, "EXAT")
}

// RefuseUnitsOfPolicies returns the refusal of a plain text of stream-policies that is to replace the text stored, or nil. The
// router asks, because all shards must take a text or none, and because it copies stored rules between them.
func RefuseUnitsOfPolicies(text, stored []byte) *resp.Value {
	before, _ := ParsePolicies(stored)
	number := 0
	for rule := range bytes.SplitSeq(text, []byte(";")) {
		args := bytes.Fields(rule)
		if len(args) == 0 {
			continue
		}
		number++
		var times StoredTimes
		if i := slices.IndexFunc(before, func(r PolicyRule) bool { return bytes.Equal(r.pattern, args[0]) }); i >= 0 {
			times = TimesOfRules(&before[i].rules)
		}
		if err := CheckUnits(args[1:], times, 0); err != nil {
			return keyspace.SettingRefusal(PoliciesSetting, fmt.Sprintf("rule %d: %v", number, err))
		}
	}
	return nil
}

// WrongUnit turns an error of timeunit.Check into a refusal, and nil into nil.
func WrongUnit(err error) *resp.Value {
	if err == nil {
		return nil
	}
	return new(resp.Err("ERR " + ownerror.WrongUnit + err.Error()))
}

// CheckUnits checks options and their values in turn, up to the "*" with which an entry begins. It skips stored values.
func CheckUnits(options [][]byte, stored StoredTimes, nowMS int64) error {
	for ; len(options) >= 2 && string(options[0]) != "*"; options = options[2:] {
		if err := timeunit.Check(options[0], options[1], nowMS); err != nil && !stored.has(options[0], options[1]) {
			return err
		}
	}
	return nil
}

// StoredTimes has the milliseconds of the options that are in force, by their names in capitals. Only BACKOFF has several.
type StoredTimes map[string][]uint64

// has reports whether an option has a value already.
func (s StoredTimes) has(option, value []byte) bool {
	var given []uint64
	for item := range bytes.SplitSeq(value, []byte(",")) {
		ms, _ := ParseDuration(item)
		given = append(given, uint64(ms))
	}
	return slices.Equal(given, s[string(bytes.ToUpper(option))])
}

// TimesOfRules returns the durations that are in force in a policy.
func TimesOfRules(rules *RuleSet) StoredTimes {
	maxAgeMS, _ := rules.MaxAgeMS.Get()
	localAgeMS, _ := rules.LocalAgeMS.Get()
	emptyMS, _ := rules.EmptyMS.Get()
	return StoredTimes{"TRIM-MAXAGE": {maxAgeMS}, "LOCAL-MAXAGE": {localAgeMS}, "DELETE-EMPTY": {emptyMS}}
}

// durationOptions are the options whose value is a duration, or a list of them.
var durationOptions = []string{"ACK-TIMEOUT", "BACKOFF", "DELAY", "EVERY", "TRIM-MAXAGE", "LOCAL-MAXAGE", "DELETE-EMPTY"}

// RefuseValue attaches the value of an option to its refusal. If that is a duration with a bare number, it names the unit too.
func RefuseValue(refusal resp.Value, option string, value []byte) *resp.Value {
	if slices.Contains(durationOptions, option) {
		for item := range bytes.SplitSeq(value, []byte(",")) {
			if n, bare := command.ParseInt(item); bare && n > 0 {
				return detail.Attach(refusal, "got "+detail.Quote(value)+"; a bare number counts milliseconds, so write a unit, as in 30s")
			}
		}
	}
	return detail.Got(refusal, value)
}
