package retention

import (
	"cmp"
	"strings"

	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
)

// ShownPolicy returns the policy that the next write to h finds, or an empty one.
func ShownPolicy(tx *store.Tx, h *store.Head) (*store.Policy, error) {
	p := cmp.Or(h.Policy, &store.Policy{})
	sys, err := tx.System()
	if err != nil || sys.Walk == 0 || tx.Level < level.PoliciesHoldAtOnce {
		return p, err
	}
	text, err := tx.PoliciesText()
	rules, _ := protocol.ParsePolicies(text)
	return p.With(protocol.FirstRuleFor(rules, h.RootName())), err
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
	if p.Own.EmptyMS != 0 {
		own = append(own, resp.BulkString(protocol.DeleteEmpty))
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
	if tx.Level >= level.CompactionWaits && c.Field != "" && (p.KeepsUnacked() || h.UsesBucket()) {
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
	if tx.Level >= level.EmptyStreamsGo {
		out = append(out, resp.BulkString(protocol.DeleteEmpty), p.EmptyMS.Value())
	}
	if tx.Level >= level.Tiering {
		out = append(out, tierFields(p, h)...)
	}
	return resp.Map(append(out, suspended...)...)
}

// tierFields returns the fields of XINFO STREAM key POLICY about tiering. The bytes are null while they are not known.
func tierFields(p *store.Policy, h *store.Head) []resp.Value {
	rules, t := p.LocalRules(h), h.ColdPart()
	local, cold := resp.Null(), resp.Null()
	if p.Sizes.Complete() {
		local = resp.Int(int64(p.Sizes.Bytes - t.Bytes))
	}
	if p.Sizes.Complete() || !h.HasCold() {
		cold = resp.Int(int64(t.Bytes))
	}
	return []resp.Value{
		resp.BulkString("local-maxbytes"), rules.LocalBytes.Value(),
		resp.BulkString("local-maxage"), rules.LocalAgeMS.Value(),
		resp.BulkString("local-bytes"), local,
		resp.BulkString("cold-bytes"), cold,
		resp.BulkString("cold-entries"), resp.Int(int64(t.Entries)),
		resp.BulkString("cold-segments"), resp.Int(int64(t.Segments)),
	}
}
