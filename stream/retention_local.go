package streams

import (
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/base/wire"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// LOCAL-MAXBYTES and LOCAL-MAXAGE are the local limits of a stream: entries beyond either become cold. cold_policy.go
// decides when.
//
// Compaction and deadlines delete entries anywhere, which would mean constant rewrites of segments. So a tiered stream refuses
// both, and a stream with either refuses a local limit. A rule of stream-policies cannot be refused for one stream, so it
// skips such a stream.

// minLocalBytes is the least LOCAL-MAXBYTES. Half of it makes an upload, which should fill some blocks.
const minLocalBytes = 1 << 20

var localOptions = []policyOption{
	{"LOCAL-MAXBYTES", command.ParseMemory, minLocalBytes, maxInt64 - 2, "at least 1048576 bytes", func(s *ruleSet) *limit { return &s.localBytes }},
	{"LOCAL-MAXAGE", parseDuration, minAgeMS, maxAgeMS, "between 1 second and 10 years", func(s *ruleSet) *limit { return &s.localAgeMS }},
}

var (
	errLocalLevel = resp.Err("ERR LOCAL-MAXBYTES and LOCAL-MAXAGE need feature level 3; finalize the upgrade of the cluster first")
	errTierMixed  = resp.Err("ERR tiering cannot be combined with COMPACT or expiring entries")
)

// localHead is the part of a policy about its local limits.
//
//	+--------------------------+-------------+
//	| ages (retention_ages.go) | expiring u8 |
//	+--------------------------+-------------+
type localHead struct {
	ages agesHead // for LOCAL-MAXAGE, whose marks are finer and go earlier than those for TRIM-MAXAGE
	// expiring says that the stream has had an entry with a deadline under its present rule of stream-policies. The rule keeps
	// skipping it, so that XADD with EX is not refused after a pause in which all entries have expired. An XCFGSET that
	// names a local limit clears it.
	expiring bool
}

func (l *localHead) append(b []byte) []byte { return wire.AppendBool(l.ages.append(b), l.expiring) }

func readLocal(r *keyspace.Reader) localHead { return localHead{ages: readAges(r), expiring: r.Bool()} }

func (p *policy) printLocal() string {
	if !p.hasLocal() {
		return ""
	}
	return fmt.Sprintf(" localBytes=%d localAgeMS=%d localAges=%s expiring=%t", p.localBytes, p.localAgeMS, p.local.ages.print(), p.local.expiring)
}

// hasLocal reports whether a local limit is set, if only to OFF.
func (s ruleSet) hasLocal() bool { return s.localBytes != 0 || s.localAgeMS != 0 }

// tiers reports whether a local limit is a number.
func (s ruleSet) tiers() bool { return max(s.localBytes, s.localAgeMS) > limitOff }

// withoutLocal returns s without its local limits.
func (s ruleSet) withoutLocal() ruleSet {
	s.localBytes, s.localAgeMS = 0, 0
	return s
}

// hasLocal reports whether the change names a local limit.
func (c *policyChange) hasLocal() bool {
	return slices.ContainsFunc(localOptions, func(o policyOption) bool { _, ok := c.limits[o.name]; return ok })
}

// localRules returns the rules whose local limits are in force for h. p may be nil.
func (p *policy) localRules(h *Head) ruleSet {
	switch {
	case p == nil:
		return ruleSet{}
	case h.compaction.field != "" || h.ends.count > 0 || p.local.expiring:
		return p.own
	}
	return p.ruleSet
}

// tiered reports whether h has a local limit or uses the bucket.
func (h *Head) tiered() bool { return h.policy.localRules(h).tiers() || h.usesBucket() }

// startLocal begins or ends to note what the local limits need to know about h.
func (p *policy) startLocal(h *Head, nowMS int64) {
	p.local.expiring = p.given.tiers() && (p.local.expiring || h.ends.count > 0)
	if p.localAgeMS <= limitOff {
		p.local.ages = agesHead{}
	} else if !p.local.ages.on {
		p.local.ages.start(h, nowMS)
	}
}

// noteExpiring notes that h gets an entry with a deadline. The caller marks h as changed.
func (h *Head) noteExpiring() {
	if p := h.policy; p != nil && p.given.tiers() {
		p.local.expiring = true
	}
}

// passesOnExpiring reports whether the partitions that take over keys of h must take entries with deadlines as h does.
func (tx *Tx) passesOnExpiring(h *Head) bool {
	return tx.Level >= level.Four && h.policy != nil && h.policy.local.expiring
}

// forgetExpiring clears localHead.expiring of the partition h if the options of an XCFGSET name a local limit.
func (tx *Tx) forgetExpiring(h *Head, options [][]byte) error {
	for pair := range slices.Chunk(options, 2) {
		if isLocalOption(pair[0]) && tx.passesOnExpiring(h) {
			h.policy.local.expiring = false
			return tx.setPolicy(h, h.policy)
		}
	}
	return nil
}

func isLocalOption(word []byte) bool {
	return slices.ContainsFunc(localOptions, func(o policyOption) bool { return command.IsWord(word, o.name) })
}

// expires reports whether the entry will have a deadline.
func (s *scheduled) expires() bool { return s.ttlMS != 0 || s.endMS != 0 }

// refuseLocal returns the refusal of an XCFGSET that would combine tiering with COMPACT or with expiring entries, or nil.
func (tx *Tx) refuseLocal(h *Head, c *policyChange) (*resp.Value, error) {
	if tx.Level < level.Three && c.hasLocal() {
		return &errLocalLevel, nil
	}
	field, next := h.compaction.field, *cmp.Or(h.policy, &policy{})
	if c.compact != nil {
		field = *c.compact
	}
	c.apply(&next.own)
	next.combine()
	var named ruleSet
	c.apply(&named)
	switch compacts := field != "" && field != h.compaction.field; {
	case compacts && !tx.mirroring && (next.localRules(h).tiers() || h.usesBucket()):
		return &errTierMixed, nil
	case !named.tiers():
		return nil, nil
	case field != "" || h.ends.count > 0:
		return &errTierMixed, nil
	}
	if expires, err := tx.schedulesExpiring(h); err != nil || !expires {
		return nil, err
	}
	return &errTierMixed, nil
}

// scheduledLooks bounds the units for the scheduled entries that XCFGSET looks at. If one behind them has a deadline, the
// local limit is set, and uploads pause while that entry is in the stream.
const scheduledLooks = 1000

// schedulesExpiring reports whether one of the next scheduled entries of h will have a deadline.
func (tx *Tx) schedulesExpiring(h *Head) (found bool, err error) {
	left := scheduledLooks
	err = tx.eachScheduled(h, ID{}, func(_ ID, record []byte) (bool, error) {
		s, err := decodeScheduled(record)
		found = err == nil && s.expires()
		left -= 1 + len(record)/keyspace.ReadUnit
		return !found && left > 0, keyspace.FirstError(err, tx.StepRead(len(record)))
	})
	return found, err
}

// OptionsNeedTier reports whether options of XCFGSET, with their values, set a local limit to anything but OFF or DEFAULT.
func OptionsNeedTier(options [][]byte) bool {
	for pair := range slices.Chunk(options, 2) {
		if isLocalOption(pair[0]) && len(pair) == 2 && !command.IsWord(pair[1], "OFF") && !command.IsWord(pair[1], "DEFAULT") {
			return true
		}
	}
	return false
}

// PoliciesNeedTier reports whether text is a valid value of stream-policies in which a rule has a local limit.
func PoliciesNeedTier(text string) bool {
	plain, err := PlainPolicies(text)
	return err == nil && anyRule([]byte(plain), func(r policyRule) bool { return r.rules.tiers() })
}

// anyRule reports whether f holds for a rule in the plain text of stream-policies.
func anyRule(text []byte, f func(policyRule) bool) bool {
	rules, _ := parsePolicies(text)
	return slices.ContainsFunc(rules, f)
}
