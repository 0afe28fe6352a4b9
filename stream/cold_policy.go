package streams

import (
	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/resp"
)

// An upload begins when the hot entries exceed LOCAL-MAXBYTES, and takes them down to half of it. It also begins when the first hot
// entry is an eighth older than LOCAL-MAXAGE, and then takes all that are older than the limit. Both margins make segments large.
//
// For example, with LOCAL-MAXAGE 8h, a stream uploads an hour of entries once an hour.

// excess is what a stream has beyond its local limits: the first hot entries with so many bytes, and those before an ID.
type excess struct {
	bytes  uint64
	before ID
}

// usesBucket reports whether h has cold entries, or an upload that is under way.
func (h *Head) usesBucket() bool { return h.hasCold() || h.tier != nil && h.tier.upload.object != "" }

// coldPart returns h.tier, or zeros if there is none.
func (h *Head) coldPart() *tierHead {
	if h.tier == nil {
		return &noTier
	}
	return h.tier
}

// noTier is never changed.
var noTier tierHead

// mayUpload reports whether h has hot entries that can become cold. They cannot while keys of deadlines or of compaction
// lead to entries, because the duties that follow these keys must not need the bucket.
func (h *Head) mayUpload() bool {
	return h.measured() && h.Length > h.coldPart().entries && h.ends.count == 0 && h.compaction.field == "" && h.compaction.keys == 0
}

// excess returns what h should upload now. draining says that the upload before has ended short of its aim.
func (tx *Tx) excess(h *Head, draining bool) (e excess, err error) {
	if !h.mayUpload() {
		return e, nil
	}
	e.bytes = h.excessBytes(draining)
	ageMS, ok := h.policy.localRules(h).localAgeMS.get()
	if !ok {
		return e, nil
	}
	dueMS, err := tx.agedMS(h, int64(ageMS))
	if ages := h.policy.local.ages; draining || dueMS <= tx.NowMS { // a copy, because keep drops marks
		e.before = ages.keep(tx.NowMS - int64(ageMS))
	}
	return e, err
}

// excessBytes is excess.bytes for a stream that may upload.
func (h *Head) excessBytes(draining bool) uint64 {
	most, ok := h.policy.localRules(h).localBytes.get()
	if hot := h.policy.sizes.bytes - h.coldPart().bytes; ok && (hot > most || draining && hot > most/2) {
		return hot - most/2
	}
	return 0
}

// lagging returns those of the named streams that are far beyond a local limit.
func (tx *Tx) lagging(names [][]byte) (all []cold.Lag, err error) {
	for _, name := range names {
		h, err := tx.loadHead(name)
		if err != nil {
			return nil, err
		}
		if h == nil || !h.mayUpload() {
			continue
		}
		hot := h.policy.sizes.bytes - h.coldPart().bytes
		switch lags, err := tx.lags(h, hot); {
		case err != nil:
			return nil, err
		case lags:
			all = append(all, cold.Lag{Name: name, LocalBytes: hot})
		}
	}
	return all, nil
}

// lags reports whether the hot bytes of h exceed LOCAL-MAXBYTES by as much again or by a segment, or whether
// its first hot entry is past the margin of LOCAL-MAXAGE. A stream within the least LOCAL-MAXBYTES fills no disk, and never lags.
func (tx *Tx) lags(h *Head, hot uint64) (bool, error) {
	rules := h.policy.localRules(h)
	if most, ok := rules.localBytes.get(); ok && hot > most+min(most, cold.SegmentBytes) {
		return true, nil
	}
	ageMS, ok := rules.localAgeMS.get()
	if !ok || hot <= minLocalBytes {
		return false, nil
	}
	dueMS, err := tx.agedMS(h, int64(ageMS))
	return dueMS <= tx.NowMS, err
}

// withMargin returns the age at which an upload begins.
func withMargin(localAgeMS int64) int64 { return localAgeMS + localAgeMS/ageParts }

// agedMS returns the time from which the first hot entry of h is old enough for an upload. There must be such an entry.
func (tx *Tx) agedMS(h *Head, localAgeMS int64) (int64, error) {
	first := h.hotFrom()
	err := tx.walkEntries(h, first, MaxID, false, func(id ID, _ []byte) (bool, error) {
		first = id
		return false, nil
	})
	ages, ageMS := h.policy.local.ages, withMargin(localAgeMS)
	if first.Less(ages.keep(tx.NowMS - ageMS)) {
		return tx.NowMS, err
	}
	return max(ages.endsMS(first, ageMS), tx.NowMS+1), err
}

// watchTier asks for an upload if h exceeds a local limit, and returns when to look again; zero: after the next change.
// It runs after each call that has changed h, so it reads no entry unless exact is set.
func (tx *Tx) watchTier(h *Head, exact bool) (nextMS int64, err error) {
	p := h.policy
	if ageMS, ok := p.localAgeMS.get(); ok {
		p.local.ages.keep(tx.NowMS - withMargin(int64(ageMS)))
	}
	switch t := h.coldPart(); {
	case !h.tiered():
		return 0, nil
	case !h.measured():
		return tx.NowMS, nil
	case t.wanted || t.upload.object != "" || !h.mayUpload():
		return 0, nil
	case h.excessBytes(false) > 0:
		return 0, tx.wantUpload(h)
	}
	ageMS, ok := p.localRules(h).localAgeMS.get()
	switch {
	case !ok:
		return 0, nil
	case !exact:
		return tx.NowMS + retainPauseMS, nil
	}
	dueMS, err := tx.agedMS(h, int64(ageMS))
	if err != nil || dueMS > tx.NowMS {
		return dueMS, err
	}
	return 0, tx.wantUpload(h)
}

// noteTiered is the part of applyPolicies about tiering.
func (tx *Tx) noteTiered(h *Head) error {
	if tx.Level >= level.Three && h.AgendaMS == 0 && tx.compactsOld(h) { // it has waited for the last cold entry to go
		return tx.wake(h, tx.NowMS)
	}
	if !h.policy.hasLocal() && h.tier == nil {
		return nil
	}
	nextMS, err := tx.watchTier(h, false)
	return keyspace.FirstError(err, tx.resume(h, nextMS))
}

// tendTier is the duty of local limits. It changes no entry, so it also runs for a mirrored stream.
func tendTier(tx *Tx, h *Head, most int) (units int, nextMS int64, err error) {
	if h.policy == nil || !h.policy.hasLocal() && h.tier == nil {
		return 0, 0, nil
	}
	tx.dirty(h) // for the marks of ages
	if h.tiered() && !h.measured() {
		units, err = tx.measure(h, most)
	}
	if err = keyspace.FirstError(err, tx.settle(h)); err == nil {
		nextMS, err = tx.watchTier(h, true)
	}
	return units + 1, nextMS, err
}

// tierFields returns the fields of XINFO STREAM key POLICY about tiering. The bytes are null while they are not known.
func (p *policy) tierFields(h *Head) []resp.Value {
	rules, t := p.localRules(h), h.coldPart()
	local, cold := resp.Null(), resp.Null()
	if p.sizes.complete() {
		local = resp.Int(int64(p.sizes.bytes - t.bytes))
	}
	if p.sizes.complete() || !h.hasCold() {
		cold = resp.Int(int64(t.bytes))
	}
	return []resp.Value{
		resp.BulkString("local-maxbytes"), rules.localBytes.value(),
		resp.BulkString("local-maxage"), rules.localAgeMS.value(),
		resp.BulkString("local-bytes"), local,
		resp.BulkString("cold-bytes"), cold,
		resp.BulkString("cold-entries"), resp.Int(int64(t.entries)),
		resp.BulkString("cold-segments"), resp.Int(int64(t.segments)),
	}
}

// notWithCold returns the refusal of a command, which word names in capitals.
func notWithCold(word string) *resp.Value {
	return new(resp.Err("ERR " + word + " is not supported with cold entries"))
}
