package migrate

import (
	"fmt"
	"slices"

	"millrace/admin"
	"millrace/internal/format/hll"
	"millrace/internal/kv"
)

// mergeSketches makes the steps for PFMERGE, whose keys may be in several slots.
func (r *round) mergeSketches(args []string) error {
	to, sources := args[1], args[2:]
	switch {
	case !r.Match.has(to):
		return nil
	case slices.ContainsFunc(sources, func(key string) bool { return !r.Match.has(key) }):
		return r.leaveOut(&r.Tally, "PFMERGE of a key that does not match", to)
	}
	// The target may have an old value under a name that the source has not used yet.
	sources = slices.DeleteFunc(slices.Clone(sources), func(key string) bool { return !r.replay.mayHaveFilled(key) })
	if r.DryRun || !slices.ContainsFunc(sources, func(key string) bool { return kv.Slot([]byte(key)) != kv.Slot([]byte(to)) }) {
		r.step(to, slices.Concat(args[:2], sources)...)
		return nil
	}
	return r.mergeAcrossSlots(to, sources)
}

// mergeAcrossSlots reads HyperLogLogs after all earlier commands, and writes their union before all later ones.
func (r *round) mergeAcrossSlots(to string, sources []string) error {
	if err := r.flush(); err != nil {
		return err
	}
	if r.replay.mayHaveFilled(to) {
		sources = append(sources, to)
	}
	var union hll.Union
	merged := hll.New()
	for _, key := range sources {
		value, err := r.target.do("GET", key)
		if err != nil && !admin.Refused(err, "WRONGTYPE") {
			return fmt.Errorf("read %v: %w", admin.Text(key), err)
		}
		if err == nil && value.IsNull() {
			continue
		}
		s, err := hll.Open(value.Str)
		if err != nil || union.Add(s) != nil {
			return r.leaveOut(&r.Tally, "PFMERGE of a key that is no HyperLogLog", to)
		}
		if key == to {
			merged = s
		}
	}
	if err := union.Store(merged); err != nil {
		return fmt.Errorf("merge into %v: %w", admin.Text(to), err)
	}
	r.step(to, "SET", to, string(merged.Bytes()), "KEEPTTL")
	return r.flush()
}
