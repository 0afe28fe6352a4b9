package streams

import (
	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/lang/cron"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// schedListArgs holds the options of XSCHED LIST.
type schedListArgs struct {
	count int64
	after ID
	only  []byte // a ticket or a name; nil: all entries
	full  bool
}

// parseSchedList reads the options of XSCHED LIST. ONLY and FULL exist from level 3 on.
func (tx *Tx) parseSchedList(words [][]byte) (a schedListArgs, refusal *resp.Value) {
	a.count = defaultSchedCount
	for len(words) > 0 {
		var ok bool
		used := 2
		switch {
		case len(words) > 1 && command.IsWord(words[0], "COUNT"):
			if a.count, ok = command.ParseInt(words[1]); !ok || a.count < 1 || a.count > maxSchedCount {
				return a, &errSchedCount
			}
		case len(words) > 1 && command.IsWord(words[0], "AFTER"):
			if a.after, ok = parseTicket(words[1]); !ok {
				return a, &errTicket
			}
		case len(words) > 1 && command.IsWord(words[0], "ONLY") && tx.Level >= level.Three:
			a.only = append([]byte{}, words[1]...)
		case command.IsWord(words[0], "FULL") && tx.Level >= level.Three:
			a.full, used = true, 1
		default:
			return a, &command.ErrSyntax
		}
		words = words[used:]
	}
	return a, nil
}

func runXSchedList(tx *Tx, argv [][]byte) (resp.Value, error) {
	a, refusal := tx.parseSchedList(argv[3:])
	if refusal != nil {
		return *refusal, nil
	}
	h, refusal, err := tx.stream(argv[2])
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
	expression, offset := resp.Null(), resp.Null()
	if len(s.times) > 0 {
		times, err := cron.Decode(s.times)
		if err = keyspace.FirstError(err, tx.Step(repeatUnits)); err != nil {
			return resp.Value{}, err
		}
		expression, offset = resp.BulkString(times.Expression()), resp.Int(times.OffsetAt(int64(ticket.MS)))
	}
	return resp.Array(append(row, resp.Map(
		resp.BulkString("every-ms"), numberOrNull(s.everyMS),
		resp.BulkString("cron"), expression,
		resp.BulkString("utc-offset-minutes"), offset,
		resp.BulkString("until-ms"), numberOrNull(s.untilMS),
		resp.BulkString("ttl-ms"), numberOrNull(s.ttlMS),
		resp.BulkString("expire-at-ms"), numberOrNull(s.endMS),
	))...), nil
}
