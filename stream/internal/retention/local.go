package retention

import (
	"cmp"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// LOCAL-MAXBYTES and LOCAL-MAXAGE are the local limits of a stream: entries beyond either become cold. WatchTier
// decides when, and package tier does the upload.
//
// Compaction and deadlines delete entries anywhere, which would mean constant rewrites of segments. So a tiered stream refuses
// both, and a stream with either refuses a local limit. A rule of stream-policies cannot be refused for one stream, so it
// skips such a stream.

var (
	errLocalLevel = resp.Err("ERR LOCAL-MAXBYTES and LOCAL-MAXAGE need feature level 3; finalize the upgrade of the cluster first")
	// ErrTierMixed refuses a command after which a stream would have a local limit, and also COMPACT or entries with deadlines.
	ErrTierMixed = resp.Err("ERR tiering cannot be combined with COMPACT or expiring entries")
)

// PassesOnExpiring reports whether the partitions that take over keys of h must take entries with deadlines as h does.
func PassesOnExpiring(tx *store.Tx, h *store.Head) bool {
	return tx.Level >= level.ChildrenInheritExpiring && h.Policy != nil && h.Policy.Local.Expiring
}

// ForgetExpiring clears Policy.Local.Expiring of the partition h if the options of an XCFGSET name a local limit.
func ForgetExpiring(tx *store.Tx, h *store.Head, options [][]byte) error {
	for pair := range slices.Chunk(options, 2) {
		if protocol.IsLocalOption(pair[0]) && PassesOnExpiring(tx, h) {
			h.Policy.Local.Expiring = false
			return tx.SetPolicy(h, h.Policy)
		}
	}
	return nil
}

// RefuseLocal returns the refusal of an XCFGSET that would combine tiering with COMPACT or with expiring entries, or nil.
func RefuseLocal(tx *store.Tx, h *store.Head, c *protocol.PolicyChange) (*resp.Value, error) {
	if tx.Level < level.Tiering && c.HasLocal() {
		return &errLocalLevel, nil
	}
	field, next := h.Compaction.Field, *cmp.Or(h.Policy, &store.Policy{})
	if c.Compact != nil {
		field = *c.Compact
	}
	c.Apply(&next.Own)
	next.Combine()
	var named protocol.RuleSet
	c.Apply(&named)
	switch compacts := field != "" && field != h.Compaction.Field; {
	case compacts && !tx.Mirroring && (next.LocalRules(h).Tiers() || h.UsesBucket()):
		return &ErrTierMixed, nil
	case !named.Tiers():
		return nil, nil
	case field != "" || h.Ends.Count > 0:
		return &ErrTierMixed, nil
	}
	if expires, err := schedulesExpiring(tx, h); err != nil || !expires {
		return nil, err
	}
	return &ErrTierMixed, nil
}

// ScheduledLooks bounds the units for the scheduled entries that XCFGSET looks at. If one behind them has a deadline, the
// local limit is set, and uploads pause while that entry is in the stream.
const ScheduledLooks = 1000

// schedulesExpiring reports whether one of the next scheduled entries of h will have a deadline.
func schedulesExpiring(tx *store.Tx, h *store.Head) (found bool, err error) {
	left := ScheduledLooks
	err = tx.EachScheduled(h, streamid.ID{}, func(_ streamid.ID, record []byte) (bool, error) {
		s, err := protocol.DecodeScheduled(record)
		found = err == nil && s.Expires()
		left -= 1 + len(record)/keyspace.ReadUnit
		return !found && left > 0, keyspace.FirstError(err, tx.StepRead(len(record)))
	})
	return found, err
}

// An upload begins when the hot entries exceed LOCAL-MAXBYTES, and takes them down to half of it. It also begins when the first hot
// entry is an eighth older than LOCAL-MAXAGE, and then takes all that are older than the limit. Both margins make segments large.
//
// For example, with LOCAL-MAXAGE 8h, a stream uploads an hour of entries once an hour.

// MayUpload reports whether h has hot entries that can become cold. They cannot while keys of deadlines or of compaction
// lead to entries, because the duties that follow these keys must not need the bucket.
func MayUpload(h *store.Head) bool {
	return h.Measured() && h.Length > h.ColdPart().Entries && h.Ends.Count == 0 && h.Compaction.Field == "" && h.Compaction.Keys == 0
}

// ExcessBytes returns how many hot bytes h should upload because of LOCAL-MAXBYTES. MayUpload must be true for h. draining says that the
// upload before has ended short of its aim.
func ExcessBytes(h *store.Head, draining bool) uint64 {
	most, ok := h.Policy.LocalRules(h).LocalBytes.Get()
	if hot := h.Policy.Sizes.Bytes - h.ColdPart().Bytes; ok && (hot > most || draining && hot > most/2) {
		return hot - most/2
	}
	return 0
}

// withMargin returns the age at which an upload begins.
func withMargin(localAgeMS int64) int64 { return localAgeMS + localAgeMS/store.AgeParts }

// AgedMS returns the time from which the first hot entry of h is old enough for an upload. There must be such an entry.
func AgedMS(tx *store.Tx, h *store.Head, localAgeMS int64) (int64, error) {
	first := h.HotFrom()
	err := tx.WalkEntries(h, first, streamid.Max, false, func(id streamid.ID, _ []byte) (bool, error) {
		first = id
		return false, nil
	})
	ages, ageMS := h.Policy.Local.Ages, withMargin(localAgeMS)
	if first.Less(ages.Keep(tx.NowMS - ageMS)) {
		return tx.NowMS, err
	}
	return max(ages.EndsMS(first, ageMS), tx.NowMS+1), err
}

// WatchTier asks for an upload if h exceeds a local limit, and returns when to look again; zero: after the next change.
// It runs after each call that has changed h, so it reads no entry unless exact is set.
func WatchTier(tx *store.Tx, h *store.Head, exact bool) (nextMS int64, err error) {
	p := h.Policy
	if ageMS, ok := p.LocalAgeMS.Get(); ok {
		p.Local.Ages.Keep(tx.NowMS - withMargin(int64(ageMS)))
	}
	switch t := h.ColdPart(); {
	case !h.Tiered():
		return 0, nil
	case !h.Measured():
		return tx.NowMS, nil
	case t.Wanted || t.Upload.Object != "" || !MayUpload(h):
		return 0, nil
	case ExcessBytes(h, false) > 0:
		return 0, tx.WantUpload(h)
	}
	ageMS, ok := p.LocalRules(h).LocalAgeMS.Get()
	switch {
	case !ok:
		return 0, nil
	case !exact:
		return tx.NowMS + RetainPauseMS, nil
	}
	dueMS, err := AgedMS(tx, h, int64(ageMS))
	if err != nil || dueMS > tx.NowMS {
		return dueMS, err
	}
	return 0, tx.WantUpload(h)
}

// noteTiered is the part of ApplyPolicies about tiering.
func noteTiered(tx *store.Tx, h *store.Head) error {
	if tx.Level >= level.CompactionWaits && h.AgendaMS == 0 && compactsOld(tx, h) { // it has waited for the last cold entry to go
		return tx.Wake(h, tx.NowMS)
	}
	if !h.Policy.HasLocal() && h.Tier == nil {
		return nil
	}
	nextMS, err := WatchTier(tx, h, false)
	return keyspace.FirstError(err, tx.Resume(h, nextMS))
}
