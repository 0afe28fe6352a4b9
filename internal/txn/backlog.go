package txn

import (
	"bytes"
	"encoding/binary"
	"slices"

	"millrace/internal/format/intent"
	"millrace/internal/format/remains"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// Intents and receipts hold copies of arguments and replies. A purge must not delete them, because a part would then be lost or run
// twice. So it waits until the couriers have done that.

const (
	// maxInspected bounds the receipts that Backlogs reads, and maxInspectedBytes each of them. Others count as holding data.
	maxInspected      = 4096
	maxInspectedBytes = 4096
	// recentIDMS is how far from the present the time in an ID may be, for a reply to count as a generated ID.
	recentIDMS = 3_600_000
)

// Backlogs returns the open intents of the shard, and the receipts that may hold data of clients.
func Backlogs(tx *keyspace.Tx) (all []remains.Backlog, err error) {
	err = eachOpenLedger(tx, func(home uint16, l *ledger) (bool, error) {
		all = append(all, remains.Backlog{Kind: remains.Intents, Home: home, First: l.low, End: l.next})
		return true, nil
	})
	if err != nil {
		return nil, err
	}
	pairs, err := accountsWithReceipts(tx)
	if err != nil {
		return nil, err
	}
	left := maxInspected
	for i := 0; i < len(pairs); i += 2 {
		b := remains.Backlog{Kind: remains.Receipts, Home: pairs[i].Home, Origin: pairs[i+1].Home, First: pairs[i+1].Seq}
		if b.End, err = endOfData(tx, b.Home, pairs[i+1], &left); err != nil {
			return nil, err
		}
		if b.End > b.First {
			all = append(all, b)
		}
	}
	return all, nil
}

// endOfData returns a Seq above those of the receipts from floor on that may hold data, or zero if none does. It counts the receipts
// that it reads against left.
func endOfData(tx *keyspace.Tx, home uint16, floor intent.ID, left *int) (end uint64, err error) {
	a, err := loadAccount(tx, home, floor.Home)
	if err != nil || *left == 0 {
		return a.next, err
	}
	err = tx.Scan(receiptKey(home, floor, nil), receiptKey(home, intent.ID{Home: floor.Home, Seq: a.next}, nil), func(key, value []byte) (bool, error) {
		if *left--; *left == 0 {
			end = a.next
			return false, nil
		}
		c, err := decodeReceipt(key, value)
		if !onlyConfirms(c.replies, tx.NowMS) {
			end = binary.BigEndian.Uint64(key[receiptSeq:]) + 1
		}
		return true, err
	})
	return end, err
}

// onlyConfirms reports whether each of the encoded replies has only counts, statuses and the IDs of new entries. Most receipts are of
// that sort, and need not hold up a purge for half a minute.
func onlyConfirms(replies []byte, nowMS int64) bool {
	if len(replies) > maxInspectedBytes {
		return false
	}
	for len(replies) > 0 {
		v, n, err := resp.ParseValue(replies)
		if err != nil || !isConfirmation(v, nowMS) {
			return false
		}
		replies = replies[n:]
	}
	return true
}

func isConfirmation(v resp.Value, nowMS int64) bool {
	switch v.Kind {
	case resp.KindNull, resp.KindNullArray, resp.KindSimple, resp.KindInt: // no command of an intent answers a number that a client has stored
		return true
	case resp.KindArray:
		return !slices.ContainsFunc(v.Elems, func(e resp.Value) bool { return !isConfirmation(e, nowMS) })
	case resp.KindBulk:
		msText, seqText, _ := bytes.Cut(v.Str, []byte("-"))
		ms, hasTime := keyspace.ParseUnsigned(msText)
		_, hasSeq := keyspace.ParseUnsigned(seqText)
		ageMS := nowMS - int64(ms)
		return hasTime && hasSeq && -recentIDMS < ageMS && ageMS < recentIDMS
	}
	return false
}
