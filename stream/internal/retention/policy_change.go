package retention

import (
	"bytes"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// The policy of a stream has two sources: its own rules, which XCFGSET sets, and the first rule of the setting stream-policies
// that fits its name. When the setting changes, _DUE walks the keys of the shard, and each stream inherits its rules anew.

// ChangePolicy changes the stream's own rules.
func ChangePolicy(tx *store.Tx, h *store.Head, c *protocol.PolicyChange) error {
	if c.Compact != nil {
		if err := CompactBy(tx, h, *c.Compact); err != nil {
			return err
		}
	}
	if c.None() {
		return nil
	}
	p := h.Policy
	if p == nil {
		p = &store.Policy{}
	}
	c.Apply(&p.Own)
	if c.HasLocal() {
		p.Local.Expiring = false
	}
	return tx.SetPolicy(h, p)
}

// PolicyWalkNames is the number of keys after which one call of WalkPolicies ends.
const PolicyWalkNames = 200

// SetPolicies runs _SETTING stream-policies.
func SetPolicies(tx *store.Tx, text []byte) (resp.Value, error) {
	if _, fault := protocol.ParsePoliciesAt(tx.Level, text); fault != "" {
		return *keyspace.SettingRefusal(protocol.PoliciesSetting, fault), nil
	}
	if tx.Level < level.Tiering && protocol.AnyRule(text, func(r protocol.PolicyRule) bool { return r.NamesLocal }) {
		return errLocalLevel, nil
	}
	if tx.Level < level.EmptyStreamsGo && protocol.AnyRule(text, func(r protocol.PolicyRule) bool { return r.NamesEmpty }) {
		return errEmptyLevel, nil
	}
	return resp.OK, setPolicies(tx, text)
}

// setPolicies changes stream-policies. The text must be correct.
func setPolicies(tx *store.Tx, text []byte) error {
	rules, _ := protocol.ParsePolicies(text)
	tx.State.Rules, tx.State.RulesLoaded = rules, true
	tx.State.Sys.Walk, tx.State.Sys.Dirty = 1, true
	key := kv.SystemKey(tx.FirstSlot, kv.SystemPolicies)
	if len(rules) == 0 {
		return tx.Batch.Delete(key)
	}
	return tx.Batch.Set(key, text)
}

// WalkPolicies lets some streams inherit their rules anew, from the place of keyspace.System.Walk on.
func WalkPolicies(tx *store.Tx) error {
	sys := tx.State.Sys
	var names [][]byte
	next, last := keyspace.Place(0), keyspace.EndPlace
	err := tx.EachKey(keyspace.Place(sys.Walk-1), func(p keyspace.Place, name []byte) (bool, error) {
		if len(names) >= PolicyWalkNames && p != last {
			next = p
			return false, nil
		}
		last = p
		names = append(names, bytes.Clone(name))
		return true, nil
	})
	if err != nil {
		return err
	}
	sys.Walk, sys.Dirty = 0, true
	if next != 0 {
		sys.Walk = uint64(next) + 1
	}
	for _, name := range names {
		h, err := tx.LoadHead(name)
		if err == nil && h != nil && h.Type == keyspace.TypeStream {
			err = tx.Inherit(h)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
