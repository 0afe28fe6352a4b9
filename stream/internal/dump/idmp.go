package dump

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/store"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// Token is an idempotent ID with its producer.
type Token struct {
	PID []byte
	rdb.IID
}

// producers dumps the idempotent producers. It leaves them out when the stream has neither
// producers nor settings other than those of a new stream, and no entry is released, so
// that an older Redis can read the payload.
func (d *Dumper) producers() error {
	sys, err := d.Tx.System()
	if err != nil {
		return err
	}
	m, set := d.H.IDMP, sys.Settings
	if m.IIDs+m.Added+m.Duplicates == 0 && m.Seconds == set.IdmpSeconds && m.MaxSize == set.IdmpMaxSize && !d.idmp {
		return nil
	}
	d.Out.IDMP = d.IDMPHead()
	_, err = d.TokensIn(streamid.ID{}, streamid.Max)
	// As in Redis, the producers have the order of their names.
	slices.SortFunc(d.Out.IDMP.Producers, func(a, b rdb.Producer) int { return bytes.Compare(a.Name, b.Name) })
	return err
}

// IDMPHead dumps the settings and the counts of the idempotent producers.
func (d *Dumper) IDMPHead() *rdb.IDMP {
	m := &d.H.IDMP
	return &rdb.IDMP{Seconds: m.Seconds, MaxSize: m.MaxSize, Added: m.Added, Duplicates: m.Duplicates}
}

// TokensIn dumps the idempotent IDs in a span of protocol.SectionTokens, and returns the ID up to which it had room.
func (d *Dumper) TokensIn(from, to streamid.ID) (upTo streamid.ID, err error) {
	upTo = to
	err = EachToken(d.Tx, d.H, from, to, func(number uint64, pid, iid store.IDMPKey) (bool, error) {
		t, err := readToken(d.Tx, d.H, pid, iid)
		if err != nil {
			return false, err
		}
		if !d.ForMirror {
			t.Number, t.RecordedMS = 0, 0
		}
		if !d.Room.Take(len(t.PID) + len(t.Text)) {
			upTo = streamid.ID{Seq: number}
		}
		return !d.Room.Full(), d.token(t)
	})
	return upTo, err
}

func (d *Dumper) token(t Token) error {
	out := d.Out.IDMP
	i, has := d.producer[string(t.PID)]
	if !has {
		if d.producer == nil {
			d.producer = make(map[string]int)
		}
		i = len(out.Producers)
		d.producer[string(t.PID)] = i
		out.Producers = append(out.Producers, rdb.Producer{Name: t.PID})
		if err := d.budget.Producer(t.PID); err != nil {
			return err
		}
	}
	out.Producers[i].IIDs = append(out.Producers[i].IIDs, t.IID)
	return d.budget.IID(t.PID, t.Text)
}

// readToken reads an idempotent ID that exists.
func readToken(tx *store.Tx, h *store.Head, pid, iid store.IDMPKey) (Token, error) {
	v, ok, err := tx.KV.Get(h.IIDKey(pid, iid))
	if err != nil || !ok {
		return Token{}, keyspace.FirstError(err, fmt.Errorf("stream: idempotent ID %.80q of %q has an age and no record", iid, pid))
	}
	rec, err := store.DecodeIID(h, v)
	if err != nil {
		return Token{}, err
	}
	t := Token{PID: []byte(pid), Text: []byte(iid), Entry: rec.ID, Number: rec.Seq, RecordedMS: rec.RecordedMS}
	if len(rec.LongPID) > 0 {
		t.PID = bytes.Clone(rec.LongPID)
	}
	if len(iid) == store.IDMPKeyMax {
		v, _, err = tx.KV.Get(h.IIDOrderKey(pid, rec.Seq))
		t.Text = bytes.Clone(v)
	}
	return t, err
}

// EachToken calls f on the idempotent IDs in a span of protocol.SectionTokens, until f returns false or an error.
func EachToken(tx *store.Tx, h *store.Head, from, to streamid.ID, f func(number uint64, pid, iid store.IDMPKey) (bool, error)) error {
	m := &h.IDMP
	lo, hi := max(from.Seq, m.OldestSeq), streamid.Lesser(to, streamid.ID{Seq: m.NextSeq - 1}).Seq
	if m.IIDs == 0 || from.MS > 0 || hi < lo {
		return nil
	}
	return tx.Scan(h.IIDAgeKey(lo), h.IIDAgeKey(hi+1), func(key, value []byte) (bool, error) {
		_, pid, iid, err := store.DecodeIIDAge(h, value)
		if err != nil {
			return false, err
		}
		return f(binary.BigEndian.Uint64(key[len(key)-8:]), pid, iid)
	})
}

// RestoreIDMP adds idempotent IDs to h. A payload does not say when each was recorded.
// Therefore the time in the ID of its entry is taken, which came from the clock, as in Redis.
func RestoreIDMP(tx *store.Tx, h *store.Head, from *rdb.IDMP) error {
	if from == nil {
		return nil
	}
	m := &h.IDMP
	m.Seconds, m.MaxSize, m.Duplicates = from.Seconds, from.MaxSize, from.Duplicates
	for _, t := range TokensOf(from) {
		recordedMS := int64(min(t.Entry.MS, uint64(max(tx.NowMS, 0))))
		if _, err := entries.AddIID(tx, h, t.PID, t.Text, t.Entry, recordedMS); err != nil {
			return err
		}
	}
	m.Added = from.Added
	return nil
}

// TokensOf returns the idempotent IDs of all producers, in the order of their entries.
func TokensOf(from *rdb.IDMP) (all []Token) {
	for _, p := range from.Producers {
		for _, iid := range p.IIDs {
			all = append(all, Token{p.Name, iid})
		}
	}
	slices.SortStableFunc(all, func(a, b Token) int { return a.Entry.Compare(b.Entry) })
	return all
}
