package tier

import (
	"millrace/internal/format/cold"
	"millrace/internal/keyspace"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/streamid"
)

// A stream with hot entries beyond a local limit asks for an upload; retention/local.go has the limits and their margins. The leader
// begins the upload later, so the amount is computed only then.

// Tend is the duty of local limits. It changes no entry, so it also runs for a mirrored stream.
func Tend(tx *store.Tx, h *store.Head, most int) (units int, nextMS int64, err error) {
	if h.Policy == nil || !h.Policy.HasLocal() && h.Tier == nil {
		return 0, 0, nil
	}
	tx.Dirty(h) // for the marks of ages
	if h.Tiered() && !h.Measured() {
		units, err = retention.MeasureSizes(tx, h, most)
	}
	if err = keyspace.FirstError(err, tx.Settle(h)); err == nil {
		nextMS, err = retention.WatchTier(tx, h, true)
	}
	return units + 1, nextMS, err
}

// excess is what a stream has beyond its local limits: the first hot entries with so many bytes, and those before an ID.
type excess struct {
	bytes  uint64
	before streamid.ID
}

// excessOf returns what h should upload now. draining says that the upload before has ended short of its aim.
func excessOf(tx *store.Tx, h *store.Head, draining bool) (e excess, err error) {
	if !retention.MayUpload(h) {
		return e, nil
	}
	e.bytes = retention.ExcessBytes(h, draining)
	ageMS, ok := h.Policy.LocalRules(h).LocalAgeMS.Get()
	if !ok {
		return e, nil
	}
	dueMS, err := retention.AgedMS(tx, h, int64(ageMS))
	if ages := h.Policy.Local.Ages; draining || dueMS <= tx.NowMS { // a copy, because Keep drops marks
		e.before = ages.Keep(tx.NowMS - int64(ageMS))
	}
	return e, err
}

// lagging returns those of the named streams that are far beyond a local limit.
func lagging(tx *store.Tx, names [][]byte) (all []cold.Lag, err error) {
	for _, name := range names {
		h, err := tx.LoadHead(name)
		if err != nil {
			return nil, err
		}
		if h == nil || !retention.MayUpload(h) {
			continue
		}
		hot := h.Policy.Sizes.Bytes - h.ColdPart().Bytes
		switch lags, err := lags(tx, h, hot); {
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
func lags(tx *store.Tx, h *store.Head, hot uint64) (bool, error) {
	rules := h.Policy.LocalRules(h)
	if most, ok := rules.LocalBytes.Get(); ok && hot > most+min(most, cold.SegmentBytes) {
		return true, nil
	}
	ageMS, ok := rules.LocalAgeMS.Get()
	if !ok || hot <= protocol.MinLocalBytes {
		return false, nil
	}
	dueMS, err := retention.AgedMS(tx, h, int64(ageMS))
	return dueMS <= tx.NowMS, err
}
