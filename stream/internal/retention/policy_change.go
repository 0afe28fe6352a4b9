package retention

import (
	"bytes"
	"cmp"
	"strings"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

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

// PolicyFields returns the reply of XINFO STREAM key POLICY. p is the policy of h, or an empty one.
func PolicyFields(tx *store.Tx, h *store.Head, p *store.Policy) resp.Value {
	var out []resp.Value
	own := []resp.Value{}
	for _, o := range protocol.PolicyOptions {
		name, v := strings.ToLower(o.Name), o.Field(&p.RuleSet).Value()
		if *o.Field(&p.Own) != 0 {
			own = append(own, resp.BulkString(name))
		}
		out = append(out, resp.BulkString(name), v)
	}
	if p.Own.Refs != 0 {
		own = append(own, resp.BulkString("trim-refs"))
	}
	for _, o := range protocol.LocalOptions {
		if *o.Field(&p.Own) != 0 {
			own = append(own, resp.BulkString(strings.ToLower(o.Name)))
		}
	}
	refs := [...]string{protocol.KeepRef: "KEEPREF", protocol.DelRef: "DELREF", protocol.AckedRef: "ACKED"}[p.Refs.Policy()]
	bytes, next := resp.Null(), resp.Null()
	if p.Sizes.Complete() {
		bytes = resp.Int(int64(p.Sizes.Bytes))
	}
	if h.AgendaMS != 0 {
		next = resp.Int(h.AgendaMS)
	}
	c, suspended := h.Compaction, []resp.Value(nil)
	if tx.Level >= level.Three && c.Field != "" && (p.KeepsUnacked() || h.UsesBucket()) {
		c, suspended = store.Compaction{}, []resp.Value{resp.BulkString("compact-suspended"), resp.BulkString(c.Field)}
	}
	out = append(out,
		resp.BulkString("trim-refs"), resp.BulkString(refs),
		resp.BulkString("compact"), protocol.TextOrNull(c.Field),
		resp.BulkString("own"), resp.Array(own...),
		resp.BulkString("bytes"), bytes,
		resp.BulkString("trimmed"), resp.Int(int64(p.Trimmed)),
		resp.BulkString("trimmed-pending"), resp.Int(int64(p.TrimmedPending)),
		resp.BulkString("expiring"), resp.Int(int64(h.Ends.Count)),
		resp.BulkString("scheduled"), resp.Int(int64(h.Sched.Count)),
		resp.BulkString("scheduled-bytes"), resp.Int(int64(h.Sched.Bytes)),
		resp.BulkString("fence"), protocol.NumberOrNull(h.Fence),
		resp.BulkString("walk"), protocol.YesOrNo(c.Walking || p.Sized(h) && !p.Sizes.Complete()),
		resp.BulkString("next-step-ms"), next)
	if tx.Level >= level.Three {
		out = append(out, tierFields(p, h)...)
	}
	return resp.Map(append(out, suspended...)...)
}

// The bounds of stream-policies. A pattern that takes more work than protocol.maxRuleWork on a name does not fit it.
const PolicyWalkNames = 200

// SetPolicies runs _SETTING stream-policies.
func SetPolicies(tx *store.Tx, text []byte) (resp.Value, error) {
	if _, fault := protocol.ParsePoliciesAt(tx.Level, text); fault != "" {
		return *keyspace.SettingRefusal(protocol.PoliciesSetting, fault), nil
	}
	if tx.Level < level.Three && protocol.AnyRule(text, func(r protocol.PolicyRule) bool { return r.NamesLocal }) {
		return errLocalLevel, nil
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

// ShownPolicy returns the policy that the next write to h finds, or an empty one.
func ShownPolicy(tx *store.Tx, h *store.Head) (*store.Policy, error) {
	p := cmp.Or(h.Policy, &store.Policy{})
	sys, err := tx.System()
	if err != nil || sys.Walk == 0 || tx.Level < level.Three {
		return p, err
	}
	text, err := tx.PoliciesText()
	rules, _ := protocol.ParsePolicies(text)
	return p.With(protocol.FirstRuleFor(rules, h.RootName())), err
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
