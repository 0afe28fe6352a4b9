package store

import (
	"encoding/binary"
	"fmt"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// Policy is what XCFGSET has set for the entries of a stream, with what its rules need to know. It is in the head,
// and only there while something is set, or for the sake of lags (Tx.NoteGaps). retention/policy.go applies it.
//
//	+--------------------------------------------------------------------------------+
//	| own, given: each a protocol.RuleSet | trimmed uvarint | TrimmedPending uvarint |
//	| sizes (policy_sizes.go) | ages (policy_ages.go)                                |
//	| only if own or given has a local limit: a localHead                            |
//	| only if own or given has DELETE-EMPTY: EmptySinceMS uvarint                    |
//	+--------------------------------------------------------------------------------+
//
// A head of version 4 without a policy has a zero in its place.
type Policy struct {
	protocol.RuleSet                  // in force: Own, and Given where Own has nothing
	Own              protocol.RuleSet // set by XCFGSET
	Given            protocol.RuleSet // of the rule of stream-policies that fits the name

	Trimmed        uint64 // entries that the policy has deleted
	TrimmedPending uint64 // pending entries that were deleted with them

	Sizes SizesHead
	Ages  AgesHead
	Local localHead

	EmptySinceMS int64 // the time from which DELETE-EMPTY counts; zero: it does not. See retention/empty.go.

	Noted bool // in memory only: whether it is in Tx.Ruled. A duty sets it for a while to keep its stream out of that list.
}

// AllOff are the rules under which an import fills a stream. They delete nothing.
var AllOff = protocol.RuleSet{MaxLen: protocol.LimitOff, MaxBytes: protocol.LimitOff, MaxAgeMS: protocol.LimitOff, FullBytes: protocol.LimitOff}

// empty reports whether nothing is set.
func (p *Policy) empty() bool { return p.Own == protocol.RuleSet{} && p.Given == protocol.RuleSet{} }

// Combine finds out which rules are in force.
func (p *Policy) Combine() {
	p.RuleSet = p.Own
	for _, o := range protocol.LimitOptions {
		if f := o.Field(&p.RuleSet); *f == 0 {
			*f = *o.Field(&p.Given)
		}
	}
	if p.Refs == 0 {
		p.Refs = p.Given.Refs
	}
}

// KeepsUnacked reports whether TRIM-REFS ACKED is in force. p may be nil.
func (p *Policy) KeepsUnacked() bool { return p != nil && p.Refs.Policy() == protocol.AckedRef }

// With returns a copy of p, which may be nil, under another rule of stream-policies.
func (p *Policy) With(given protocol.RuleSet) *Policy {
	var q Policy
	if p != nil {
		q = *p
	}
	q.Given = given
	q.Combine()
	return &q
}

// Sized reports whether a rule or tiering needs the bytes of the stream h.
func (p *Policy) Sized(h *Head) bool {
	return max(p.MaxBytes, p.FullBytes, p.LocalBytes, p.LocalAgeMS) > protocol.LimitOff || h.UsesBucket()
}

// append writes p, which may be nil.
func (p *Policy) append(b []byte) []byte {
	if p == nil {
		return append(b, 0)
	}
	b = p.Given.Append(p.Own.Append(b))
	b = binary.AppendUvarint(binary.AppendUvarint(b, p.Trimmed), p.TrimmedPending)
	if b = p.Ages.append(p.Sizes.append(b)); p.HasLocal() {
		b = p.Local.append(b)
	}
	if p.EmptyMS != 0 {
		b = binary.AppendUvarint(b, uint64(p.EmptySinceMS))
	}
	return b
}

func readPolicy(r *keyspace.Reader) *Policy {
	version := r.U8()
	if version == 0 {
		return nil
	}
	p := &Policy{Own: protocol.ReadRules(r, version)}
	p.Given = protocol.ReadRules(r, r.U8())
	p.Combine()
	p.Trimmed, p.TrimmedPending = r.Uvarint(), r.Uvarint()
	p.Sizes, p.Ages = readSizes(r), readAges(r)
	if p.HasLocal() {
		p.Local = readLocal(r)
	}
	if p.EmptyMS != 0 {
		p.EmptySinceMS = int64(r.Uvarint())
	}
	return p
}

func (p *Policy) print() string {
	if p == nil {
		return ""
	}
	more := p.printLocal()
	if p.EmptyMS != 0 {
		more += fmt.Sprintf(" emptyMS=%d emptySinceMS=%d", p.EmptyMS, p.EmptySinceMS)
	}
	return fmt.Sprintf(" policy=[maxLen=%d maxBytes=%d maxAgeMS=%d fullBytes=%d refs=%d trimmed=%d,%d bytes=%d upTo=%v ages=%s%s]",
		p.MaxLen, p.MaxBytes, p.MaxAgeMS, p.FullBytes, p.Refs, p.Trimmed, p.TrimmedPending, p.Sizes.Bytes, p.Sizes.UpTo, p.Ages.print(), more)
}

// SetPolicy gives h the policy p, of which Own or Given has changed. The work that follows from it begins at once.
func (tx *Tx) SetPolicy(h *Head, p *Policy) error {
	if p.empty() && !h.UsesBucket() {
		waited := tx.CompactionWaits(h)
		h.Policy = nil
		tx.Dirty(h)
		inForce := p.WithoutLocal()
		inForce.EmptyMS = 0 // it deletes no entry
		if inForce != AllOff {
			tx.NoteGaps(h)
		}
		if waited {
			return tx.Wake(h, tx.NowMS)
		}
		return nil // a last _DUE takes h off the agenda
	}
	p.Combine()
	h.Policy = p
	p.start(h, tx.NowMS)
	if tx.Level >= level.SizesFromTheStart && p.Sized(h) && h.Chunks <= 1 && !h.UsesBucket() { // so that FULL-BYTES holds from the first entry of a new stream on
		p.Sizes = SizesHead{Bytes: h.Tail.Size(), UpTo: streamid.Max}
	}
	tx.Dirty(h)
	return tx.Wake(h, tx.NowMS)
}

// start begins or ends to note the sizes and ages of entries.
func (p *Policy) start(h *Head, nowMS int64) {
	if !p.Sized(h) {
		p.Sizes = SizesHead{}
	}
	if p.EmptyMS <= protocol.LimitOff {
		p.EmptySinceMS = 0
	}
	p.startLocal(h, nowMS)
	if p.MaxAgeMS <= protocol.LimitOff {
		p.Ages = AgesHead{}
	} else if !p.Ages.On {
		p.Ages.start(h, nowMS)
	}
}

// Policies returns the rules of stream-policies. Only a write may call it.
func (tx *Tx) Policies() ([]protocol.PolicyRule, error) {
	s := tx.State
	if !s.RulesLoaded {
		text, err := tx.PoliciesText()
		if err != nil {
			return nil, err
		}
		rules, fault := protocol.ParsePolicies(text)
		if fault != "" {
			return nil, fmt.Errorf("stream: stored policies: %s", fault)
		}
		s.Rules, s.RulesLoaded = rules, true
	}
	return s.Rules, nil
}

// PoliciesText returns the stored text of stream-policies. It is empty if the shard has no rules.
func (tx *Tx) PoliciesText() ([]byte, error) {
	text, _, err := tx.KV.Get(kv.SystemKey(tx.FirstSlot, kv.SystemPolicies))
	if err != nil {
		return nil, fmt.Errorf("stream: read stream-policies: %w", err)
	}
	return text, nil
}

// CatchUp lets the stream h inherit its rule ahead of the walk, so that a change of stream-policies holds at once, as XCFGSET does.
func (tx *Tx) CatchUp(h *Head) error {
	if tx.Batch == nil || tx.State.Sys.Walk == 0 || tx.Level < level.PoliciesHoldAtOnce {
		return nil
	}
	return tx.Inherit(h)
}

// Inherit gives the stream h the first rule that fits its name.
func (tx *Tx) Inherit(h *Head) error {
	rules, err := tx.Policies()
	if err != nil {
		return err
	}
	given := protocol.FirstRuleFor(rules, h.RootName())
	p := h.Policy
	if p == nil {
		p = &Policy{}
	}
	if p.Given == given {
		return nil
	}
	p.Given = given
	return tx.SetPolicy(h, p)
}

// localHead is the part of a policy about its local limits.
//
//	+-----------------------+-------------+
//	| ages (policy_ages.go) | expiring u8 |
//	+-----------------------+-------------+
type localHead struct {
	Ages AgesHead // for LOCAL-MAXAGE, whose marks are finer and go earlier than those for TRIM-MAXAGE
	// Expiring says that the stream has had an entry with a deadline under its present rule of stream-policies. The rule keeps
	// skipping it, so that XADD with EX is not refused after a pause in which all entries have expired. An XCFGSET that
	// names a local limit clears it.
	Expiring bool
}

func (l *localHead) append(b []byte) []byte { return wire.AppendBool(l.Ages.append(b), l.Expiring) }

func readLocal(r *keyspace.Reader) localHead { return localHead{Ages: readAges(r), Expiring: r.Bool()} }

func (p *Policy) printLocal() string {
	if !p.HasLocal() {
		return ""
	}
	return fmt.Sprintf(" localBytes=%d localAgeMS=%d localAges=%s expiring=%t", p.LocalBytes, p.LocalAgeMS, p.Local.Ages.print(), p.Local.Expiring)
}

// LocalRules returns the rules whose local limits are in force for h. p may be nil.
func (p *Policy) LocalRules(h *Head) protocol.RuleSet {
	switch {
	case p == nil:
		return protocol.RuleSet{}
	case h.Compaction.Field != "" || h.Ends.Count > 0 || p.Local.Expiring:
		return p.Own
	}
	return p.RuleSet
}

// Tiered reports whether h has a local limit or uses the bucket.
func (h *Head) Tiered() bool { return h.Policy.LocalRules(h).Tiers() || h.UsesBucket() }

// startLocal begins or ends to note what the local limits need to know about h.
func (p *Policy) startLocal(h *Head, nowMS int64) {
	p.Local.Expiring = p.Given.Tiers() && (p.Local.Expiring || h.Ends.Count > 0)
	if p.LocalAgeMS <= protocol.LimitOff {
		p.Local.Ages = AgesHead{}
	} else if !p.Local.Ages.On {
		p.Local.Ages.start(h, nowMS)
	}
}

// NoteExpiring notes that h gets an entry with a deadline. The caller marks h as changed.
func (h *Head) NoteExpiring() {
	if p := h.Policy; p != nil && p.Given.Tiers() {
		p.Local.Expiring = true
	}
}

// FullWith reports whether the entries of h, with so many more bytes, take all that FULL-BYTES allows.
func (h *Head) FullWith(more uint64) bool {
	if h.Policy == nil {
		return false
	}
	most, ok := h.Policy.FullBytes.Get()
	return ok && h.Policy.Sizes.Complete() && h.Policy.Sizes.Bytes+more >= most
}
