package streams

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/format/detail"
	"millrace/internal/format/partition"
	"millrace/internal/format/timeunit"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// UnitObserver hears of a duration or a time that is most likely in the wrong unit. No result depends on it, and it must not keep key.
type UnitObserver func(key []byte, m timeunit.Mistake)

// CheckUnits tells o about the options of a command that has just succeeded.
func (tx *Tx) CheckUnits(c *keyspace.Command, argv [][]byte, o UnitObserver) {
	if tx.mirroring { // the source has warned
		return
	}
	switch c.Name {
	case "xadd":
		argv, _ = tx.unmark(argv)
		o.checkAdd(argv)
	case "xcfgset":
		o.checkPairs(argv[1], argv[2:])
	case "xgroup|cfgset", "xsched|set":
		o.checkPairs(argv[2], argv[4:])
	case "xnack":
		for i := 6; i+1 < len(argv); i++ { // no ID or number can be mistaken for an option
			o.check(argv[1], argv[i], argv[i+1])
		}
	case "_xchange":
		if inner, refusal := tx.Machine.Lookup(argv[2:]); inner != nil && refusal == nil {
			tx.CheckUnits(inner, argv[2:], o)
		}
	case "_setpolicies":
		o.checkPolicies(argv[2])
	case "_setting":
		if string(argv[1]) == PoliciesSetting {
			o.checkPolicies(argv[2])
		}
	}
}

func (o UnitObserver) check(key, option, value []byte) {
	m, found := timeunit.Check(option, value)
	if !found {
		return
	}
	if root, _, isPartition := partition.ParseName(key); isPartition {
		key = root
	}
	o(key, m)
}

// checkPairs checks options and their values in turn, up to the "*" with which an entry begins.
func (o UnitObserver) checkPairs(key []byte, args [][]byte) {
	for ; len(args) >= 2 && string(args[0]) != "*"; args = args[2:] {
		o.check(key, args[0], args[1])
	}
}

// checkAdd checks the options of an XADD. It parses them only after a find, to tell an option from a field of the same name.
func (o UnitObserver) checkAdd(argv [][]byte) {
	for i := 2; i+1 < len(argv) && string(argv[i]) != "*"; i++ {
		if _, found := timeunit.Check(argv[i], argv[i+1]); !found {
			continue
		}
		a, _ := parseAdd(argv)
		if i >= len(argv)-len(a.words) {
			return
		}
		if i == a.delay.index || bytes.Equal(argv[i+1], a.end.Text) {
			o.check(argv[1], argv[i], argv[i+1])
		}
	}
}

// checkPolicies checks the rules of stream-policies. The pattern of a rule stands for its streams.
func (o UnitObserver) checkPolicies(text []byte) {
	for rule := range bytes.SplitSeq(text, []byte(";")) {
		if args := bytes.Fields(rule); len(args) > 0 {
			o.checkPairs(args[0], args[1:])
		}
	}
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
