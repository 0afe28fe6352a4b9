package txn

import (
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/intent"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// The open intents of a conditional key form a chain, in which each names the one before it. A courier delivers an intent only after
// its predecessors, so an intent ends only when all earlier ones of its keys have been delivered. The record of a chain has its
// latest intent, and exists only while one is open.

// One key may take only a quarter of a shard's backlog, so that a key whose deliveries are stuck does not shut out the others.
const (
	maxChainIntents = maxOpenIntents / 4
	maxChainBytes   = maxIntentBytes / 4
)

var errChainFull = resp.Err(fmt.Sprintf("OVERLOADED Too many transactions with a condition on this stream wait for other shards: it keeps %d, "+
	"of %d MiB together. The command was not done.", maxChainIntents, maxChainBytes>>20))

// storeOrdered is storeIntent for an intent with Keys, which it puts at the end of their chains. A refusal has changed nothing.
func storeOrdered(tx *keyspace.Tx, home uint16, in *intent.Intent) (*resp.Value, error) {
	isForeign := func(key []byte) bool { return !tx.HasSlot(kv.Slot(key)) || tx.Home(key) != home }
	switch {
	case tx.Level < level.ConditionalIntents:
		return &keyspace.ErrEarly, nil
	case len(in.Parts) == 0, len(in.After) > 0, in.Then != nil, slices.ContainsFunc(in.Keys, isForeign):
		return &errMalformed, nil
	}
	l, err := loadLedger(tx, home)
	if err != nil {
		return nil, err
	}
	keys := chainKeys(home, in.Keys)
	chains := make([]chain, len(keys))
	for i, key := range keys {
		if l.open == 0 { // the section has no chains, so the store need not be searched
			tx.NewKey(key)
			continue
		}
		c := &chains[i]
		found, err := loadCounts(tx.KV, key, c.fields())
		switch {
		case err != nil:
			return nil, err
		case c.open >= maxChainIntents, c.bytes >= maxChainBytes:
			return &errChainFull, nil
		case found:
			in.After = append(in.After, intent.ID{Home: home, Seq: c.last})
		}
	}
	slices.SortFunc(in.After, func(a, b intent.ID) int { return cmp.Compare(a.Seq, b.Seq) })
	in.After = slices.Compact(in.After)
	encoded, err := storeIntent(tx, home, in)
	if err != nil {
		return nil, err
	}
	tx.Spend(2 * len(keys))
	for i, c := range chains {
		c.open++
		c.bytes += uint64(len(encoded))
		c.last = in.ID.Seq
		if err := tx.Batch.Set(keys[i], encodeCounts(c.fields())); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// leaveChains takes an intent of so many bytes, which has ended, out of the chains of its Keys.
func leaveChains(tx *keyspace.Tx, in *intent.Intent, bytes int) error {
	for _, key := range chainKeys(in.ID.Home, in.Keys) {
		var c chain
		if _, err := loadCounts(tx.KV, key, c.fields()); err != nil {
			return err
		}
		tx.Spend(2)
		var err error
		if c.open > 1 {
			c.open--
			c.bytes -= uint64(bytes)
			err = tx.Batch.Set(key, encodeCounts(c.fields()))
		} else {
			err = tx.Batch.Delete(key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// _SETTLED: see intent.CmdSettled. Below its level it answers null, and the _BEGIN that follows is refused.
var settledCmd = keyspace.Command{
	Name: "_settled", Arity: -2, Flags: command.ReadOnly | command.Fast | command.Internal | command.Guard, Group: "transactions",
	Keys: command.Keys{First: 1, Last: -1, Step: 1, Access: "RO"}, Level: level.ConditionalIntents,
	Summary: "Decides whether a transaction with conditions may run without an intent.",
	Run:     runSettled,
}

func runSettled(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	if tx.Level < level.ConditionalIntents {
		return resp.Null(), nil
	}
	for _, name := range argv[1:] {
		l, err := loadLedger(tx, tx.Home(name))
		open := false
		if err == nil && l.open > 0 {
			_, open, err = tx.KV.Get(chainKey(tx.Home(name), name))
		}
		if err != nil || open {
			return resp.Null(), err
		}
	}
	return resp.OK, nil
}

// IsBegin reports whether c is _BEGIN. If that is refused, the earlier commands of its call must be undone.
func IsBegin(c *keyspace.Command) bool { return c == &beginCmd }
