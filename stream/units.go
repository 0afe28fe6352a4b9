package stream

import (
	"millrace/internal/base/level"
	"millrace/internal/format/timeunit"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/partitions"
	"millrace/stream/protocol"
)

// A command with a number in the wrong unit is refused before it runs; package timeunit recognizes such numbers.
//
// A value that is in force already passes, because it changes nothing. So a program can send back what XINFO shows, and can
// repeat at each start what it has set under an earlier release. Mirrors, RESTORE and the later steps of a partitioned
// stream's change only copy stored values, so they are not checked.

// RefuseUnits returns the refusal of a command whose duration or time is a bare number in the wrong unit, or nil.
func (tx *Tx) RefuseUnits(c *keyspace.Command, argv [][]byte) (*resp.Value, error) {
	if tx.Level < level.WrongUnitsAreRefused || tx.Mirroring {
		return nil, nil
	}
	switch c {
	case &entries.XAdd:
		argv, _ = entries.UnmarkNoSpace(&tx.Tx, argv)
		return protocol.RefuseUnitsOfAdd(argv, tx.NowMS), nil
	case &groups.XNack:
		if i := groups.NackDelayIndex(argv); i > 0 {
			return protocol.WrongUnit(timeunit.Check(argv[i], argv[i+1], tx.NowMS)), nil
		}
	case &entries.XCfgSet:
		return tx.refuseNewUnits(argv[2:], func() (protocol.StoredTimes, error) { return tx.timesOfStream(argv[1]) })
	case &groups.XGroupCfgSet:
		return tx.refuseNewUnits(argv[4:], func() (protocol.StoredTimes, error) { return tx.timesOfGroup(argv[2], argv[3]) })
	case &entries.XSchedSet:
		return tx.refuseNewUnits(argv[4:], func() (protocol.StoredTimes, error) { return tx.timesOfSchedule(argv[2], argv[3]) })
	case &partitions.XChange:
		if inner, refusal := tx.Machine.Lookup(argv[2:]); refusal == nil {
			return tx.RefuseUnits(inner, argv[2:])
		}
	}
	return nil, nil
}

// refuseNewUnits checks options and their values. It calls load only if one of them is suspect.
func (tx *Tx) refuseNewUnits(options [][]byte, load func() (protocol.StoredTimes, error)) (*resp.Value, error) {
	if protocol.CheckUnits(options, nil, tx.NowMS) == nil {
		return nil, nil
	}
	stored, err := load()
	if err != nil {
		return nil, err
	}
	return protocol.WrongUnit(protocol.CheckUnits(options, stored, tx.NowMS)), nil
}

func (tx *Tx) timesOfStream(key []byte) (protocol.StoredTimes, error) {
	h, _, err := tx.Stream(key)
	if err != nil || h == nil || h.Policy == nil {
		return nil, err
	}
	return protocol.TimesOfRules(&h.Policy.RuleSet), nil
}

func (tx *Tx) timesOfGroup(key, name []byte) (protocol.StoredTimes, error) {
	_, g, _, err := tx.StreamGroup(key, name)
	if err != nil || g == nil || g.Retry == nil {
		return nil, err
	}
	return protocol.StoredTimes{"ACK-TIMEOUT": {g.Retry.AckTimeoutMS}, "BACKOFF": g.Retry.BackoffMS}, nil
}

func (tx *Tx) timesOfSchedule(key, name []byte) (protocol.StoredTimes, error) {
	h, _, err := tx.Stream(key)
	if err != nil {
		return nil, err
	}
	_, s, err := entries.FindScheduled(&tx.Tx, h, name)
	if err != nil || s == nil {
		return nil, err
	}
	return protocol.StoredTimes{"EVERY": {s.EveryMS}, "UNTIL": {s.UntilMS}}, nil
}
