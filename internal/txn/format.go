package txn

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/zeebo/xxh3"

	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
)

// Intents and receipts are system keys of sections, so that a split copies nothing. Integers in keys are big-endian.
//
//	 0      2        4     5
//	+------+--------+-----+--------------------------------+
//	| home | 0xFFFF | tag | rest                           |
//	+------+--------+-----+--------------------------------+
//	                  'I'   –                                ledger: the intents that this section coordinates
//	                  'I'   XXH3 of a name, u64              chain: the open intents with a condition on that name
//	                  'J'   seq u64                          intent; package intent draws the value
//	                  'K'   origin u16                       account: the receipts for the intents of the section origin
//	                  'L'   origin u16, seq u64, path        receipt of a part; without a path, the reply of Then
//
// The shard adds up its ledgers under kv.SystemIntents. That key exists from the first intent or receipt on. Its
// cut time stands under kv.SystemCutTime; see cut.go. All values except an intent begin with the byte formatVersion,
// and go on with the fields of their type as uvarints. None is cached, so a shard without intents pays nothing.
const formatVersion = 1

// backlog counts open intents and their bytes.
type backlog struct{ open, bytes uint64 }

// ledger is the state of the intents of one section.
type ledger struct {
	backlog
	next uint64 // is above the Seq of all intents so far
	low  uint64 // the lowest Seq of an open intent, or else next
}

// chain is the state of the open intents of one conditional key; see order.go. Names with the same hash share it, which only
// orders more than is needed.
type chain struct {
	backlog
	last uint64 // the Seq of the latest intent, which may have ended
}

// account is the state of the receipts that one section keeps for the intents of one other.
type account struct {
	floor uint64 // intents below it have ended; their receipts are gone, and their parts are refused
	next  uint64 // is above the Seq of all receipts
}

// receipt is the stored result of a part: the number of its commands that have run, and then their replies in RESP2.
type receipt struct {
	ran     uint64
	replies []byte
}

func (l *backlog) fields() []*uint64 { return []*uint64{&l.open, &l.bytes} }
func (l *ledger) fields() []*uint64  { return []*uint64{&l.open, &l.bytes, &l.next, &l.low} }
func (c *chain) fields() []*uint64   { return []*uint64{&c.open, &c.bytes, &c.last} }
func (a *account) fields() []*uint64 { return []*uint64{&a.floor, &a.next} }

func intentKey(id intent.ID) []byte {
	return binary.BigEndian.AppendUint64(kv.SystemKey(id.Home, kv.SystemIntent), id.Seq)
}

func chainKey(home uint16, name []byte) []byte {
	return binary.BigEndian.AppendUint64(kv.SystemKey(home, kv.SystemLedger), xxh3.Hash(name))
}

// chainKeys returns the keys of the chains of some names, each once.
func chainKeys(home uint16, names [][]byte) [][]byte {
	keys := make([][]byte, len(names))
	for i, name := range names {
		keys[i] = chainKey(home, name)
	}
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

func accountKey(home, origin uint16) []byte {
	return binary.BigEndian.AppendUint16(kv.SystemKey(home, kv.SystemAccount), origin)
}

func receiptKey(home uint16, id intent.ID, path []byte) []byte {
	return append(id.Append(kv.SystemKey(home, kv.SystemReceipt)), path...)
}

// The offsets of the rest of a system key, and of the Seq and the path in the key of a receipt.
const (
	receiptSeq  = keyspace.SystemPrefixLen + 2
	receiptPath = receiptSeq + 8
)

// Records describes the system keys of intents and receipts.
var Records = keyspace.SystemRecords{
	Tags: []byte{kv.SystemIntents, kv.SystemCutTime, kv.SystemLedger, kv.SystemIntent, kv.SystemAccount, kv.SystemReceipt},
	PrintKey: func(key []byte) string {
		text, _ := printKey(key)
		return text
	},
	PrintValue: printValue,
}

func encodeCounts(fields []*uint64) []byte {
	b := []byte{formatVersion}
	for _, f := range fields {
		b = binary.AppendUvarint(b, *f)
	}
	return b
}

func decodeCounts(key, value []byte, fields []*uint64) error {
	r := keyspace.NewReader(value)
	r.Require(r.U8() == formatVersion)
	for _, f := range fields {
		*f = r.Uvarint()
	}
	return r.Err("record of intents", key)
}

// loadCounts reads the record at key into fields, and leaves them alone if there is none.
func loadCounts(r kv.Reader, key []byte, fields []*uint64) (found bool, err error) {
	value, found, err := r.Get(key)
	if err != nil || !found {
		return false, err
	}
	return true, decodeCounts(key, value, fields)
}

func (c *receipt) encode() []byte {
	return append(binary.AppendUvarint([]byte{formatVersion}, c.ran), c.replies...)
}

func decodeReceipt(key, value []byte) (receipt, error) {
	r := keyspace.NewReader(value)
	r.Require(r.U8() == formatVersion)
	c := receipt{ran: r.Uvarint()}
	c.replies = r.Take(uint64(len(r.Rest)))
	return c, r.Err("receipt", key)
}

// printKey describes a system key with one of these tags. ok is false if its length is wrong.
func printKey(key []byte) (text string, ok bool) {
	slot, tag, rest := binary.BigEndian.Uint16(key), key[4], key[keyspace.SystemPrefixLen:]
	switch {
	case tag == kv.SystemIntents && len(rest) == 0:
		return fmt.Sprintf("intents slot=%d", slot), true
	case tag == kv.SystemCutTime && len(rest) == 0:
		return fmt.Sprintf("cut-time slot=%d", slot), true
	case tag == kv.SystemLedger && len(rest) == 0:
		return fmt.Sprintf("ledger slot=%d", slot), true
	case tag == kv.SystemLedger && len(rest) == 8:
		return fmt.Sprintf("chain slot=%d hash=%x", slot, rest), true
	case tag == kv.SystemIntent && len(rest) == 8:
		return fmt.Sprintf("intent slot=%d seq=%d", slot, binary.BigEndian.Uint64(rest)), true
	case tag == kv.SystemAccount && len(rest) == 2:
		return fmt.Sprintf("account slot=%d origin=%d", slot, binary.BigEndian.Uint16(rest)), true
	case tag == kv.SystemReceipt && len(key) >= receiptPath:
		return fmt.Sprintf("receipt slot=%d origin=%d seq=%d path=%x",
			slot, binary.BigEndian.Uint16(rest), binary.BigEndian.Uint64(key[receiptSeq:]), key[receiptPath:]), true
	}
	return fmt.Sprintf("?%x", key), false
}

// printValue describes the value of such a key, or returns an error if the key or the value is damaged.
func printValue(key, value []byte) (string, error) {
	if _, ok := printKey(key); !ok {
		return "", fmt.Errorf("stream: key %x has the wrong length for its tag", key)
	}
	var l ledger
	switch key[4] {
	case kv.SystemIntents:
		err := decodeCounts(key, value, l.backlog.fields())
		return fmt.Sprintf("open=%d bytes=%d", l.open, l.bytes), err
	case kv.SystemCutTime:
		var ms uint64
		err := decodeCounts(key, value, []*uint64{&ms})
		return fmt.Sprintf("ms=%d", ms), err
	case kv.SystemLedger:
		if len(key) > keyspace.SystemPrefixLen {
			var c chain
			err := decodeCounts(key, value, c.fields())
			return fmt.Sprintf("open=%d bytes=%d last=%d", c.open, c.bytes, c.last), err
		}
		err := decodeCounts(key, value, l.fields())
		return fmt.Sprintf("open=%d bytes=%d next=%d low=%d", l.open, l.bytes, l.next, l.low), err
	case kv.SystemAccount:
		var a account
		err := decodeCounts(key, value, a.fields())
		return fmt.Sprintf("floor=%d next=%d", a.floor, a.next), err
	case kv.SystemReceipt:
		c, err := decodeReceipt(key, value)
		return fmt.Sprintf("ran=%d %q", c.ran, c.replies), err
	}
	in, err := intent.Decode(value)
	if err != nil {
		return "", err
	}
	text := fmt.Appendf(nil, "atMS=%d unattended=%t tail=%q then=%q", in.AtMS, in.Unattended, in.Tail, in.Then)
	if len(in.Keys) > 0 {
		text = fmt.Appendf(text, " keys=%q", in.Keys)
	}
	for _, id := range in.After {
		text = fmt.Appendf(text, " after=%d", id.Seq)
	}
	for _, p := range in.Parts {
		text = fmt.Appendf(text, " %d:%q", p.Slot, p.Cmds)
	}
	return string(text), nil
}
