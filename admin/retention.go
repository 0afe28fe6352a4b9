package admin

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/internal/base/input"
	"millrace/resp"
)

// Limits say which entries a stream keeps. A zero means that there is no such limit.
type Limits struct {
	MaxAgeMS   int64  `json:"max_age_ms,omitempty"`
	MaxEntries *int64 `json:"max_entries,omitempty"` // nil without a limit, because a work queue keeps no entry
	MaxBytes   int64  `json:"max_bytes,omitempty"`
	FullBytes  int64  `json:"full_bytes,omitempty"` // XADD is refused at this size
	Refs       string `json:"refs"`                 // DELREF, KEEPREF or ACKED, as for TRIM-REFS
	// Entries beyond the local limits are not deleted. They move to the bucket of tiered storage.
	LocalMaxAgeMS int64 `json:"local_max_age_ms,omitempty"`
	LocalMaxBytes int64 `json:"local_max_bytes,omitempty"`
	// DeleteEmptyMS is the time without an entry after which the stream itself is deleted.
	DeleteEmptyMS int64 `json:"delete_empty_ms,omitempty"`
}

// Retention is XINFO STREAM key POLICY: the limits in force, and their effects so far.
type Retention struct {
	Limits
	// Own names the options that are set for this stream, such as trim-maxage. A rule of stream-policies gives the others.
	Own              []string `json:"own"`
	Compact          Text     `json:"compact,omitempty"`           // the field of compaction
	CompactSuspended bool     `json:"compact_suspended,omitempty"` // because of ACKED
	Bytes            int64    `json:"bytes,omitempty"`             // of the entries; known only under a limit of bytes
	Trimmed          int64    `json:"trimmed"`                     // entries that the limits have deleted
	TrimmedPending   int64    `json:"trimmed_pending"`             // pending entries that went with them
	Expiring         int64    `json:"expiring"`                    // entries with a time to live
	Scheduled        int64    `json:"scheduled"`                   // delayed and repeating entries
	ScheduledBytes   int64    `json:"scheduled_bytes"`
	Fence            int64    `json:"fence,omitempty"`
	Walking          bool     `json:"walking"`                // a new setting is still being applied to old entries
	NextStepMS       int64    `json:"next_step_ms,omitempty"` // when the stream next looks for due work, since the Unix epoch
	// LocalBytes are the part of Bytes on the nodes' disks, and ColdBytes the part in the bucket. Both are 0 without tiering.
	LocalBytes   int64 `json:"local_bytes,omitempty"`
	ColdBytes    int64 `json:"cold_bytes,omitempty"`
	ColdEntries  int64 `json:"cold_entries,omitempty"`
	ColdSegments int64 `json:"cold_segments,omitempty"`
}

// The options of XCFGSET, and the values of TRIM-REFS.
const (
	trimMaxAge   = "TRIM-MAXAGE"
	trimMaxLen   = "TRIM-MAXLEN"
	trimMaxBytes = "TRIM-MAXBYTES"
	fullBytes    = "FULL-BYTES"
	trimRefs     = "TRIM-REFS"
	compactBy    = "COMPACT"
	deleteEmpty  = "DELETE-EMPTY"

	localMaxAge   = "LOCAL-MAXAGE"
	localMaxBytes = "LOCAL-MAXBYTES"

	delRef  = "DELREF"
	keepRef = "KEEPREF"
	acked   = "ACKED"
)

// LimitOptions are the options of a rule for many streams.
var LimitOptions = []Option{
	{"max-age", "Max age", "delete entries after this duration, such as 12h or 30d", "duration",
		trimMaxAge, byDefault, orWords(durationReader(time.Second, 3650*day), off, byDefault)},
	{"max-entries", "Max entries", "keep this number of the newest entries", "number",
		trimMaxLen, byDefault, orWords(countReader(0, math.MaxInt64-2), off, byDefault)},
	{"max-size", "Max size", "keep the newest entries that fit into this size, such as 256MiB", "size",
		trimMaxBytes, byDefault, orWords(sizeWord, off, byDefault)},
	{"full-size", "Full at", "refuse new entries at this size, such as 1GiB", "size",
		fullBytes, byDefault, orWords(sizeWord, off, byDefault)},
	{"refs", "Unacknowledged entries", "the mode acked keeps an entry until all groups have acknowledged it; delref deletes it from their pending entries too; keepref leaves it pending; both spare the pending entries of a group with retries", "mode",
		trimRefs, byDefault, orWords(unknownRefs, delRef, keepRef, acked, byDefault)},
	{"delete-empty", "Delete when empty for", "delete the stream itself when it has had no entry for this duration, such as 1h; a group, a scheduled entry, a fence or a live IDMP token keeps it", "duration",
		deleteEmpty, byDefault, orWords(durationReader(time.Second, 3650*day), off, byDefault)},
	{"local-age", "Local age", "move entries to the bucket of tiered storage after this duration, such as 1d", "duration",
		localMaxAge, byDefault, orWords(durationReader(time.Second, 3650*day), off, byDefault)},
	{"local-size", "Local size", "move the oldest entries to the bucket when those on the disks exceed this size, such as 256MiB", "size",
		localMaxBytes, byDefault, orWords(localSizeWord, off, byDefault)},
}

// localSizeWord is sizeWord with the least size of LOCAL-MAXBYTES.
func localSizeWord(s string) (string, error) {
	if n, err := input.Size(s); err == nil && n < 1<<20 {
		return "", fmt.Errorf("%.40q is less than 1MiB, which is 1,048,576 bytes", s)
	}
	return sizeWord(s)
}

// RetentionOptions are the options of PlanRetention.
var RetentionOptions = append(slices.Clip(LimitOptions),
	Option{"compact", "Compact by", "keep only the newest entry for each value of this field", "field", compactBy, off, orWords(nameWord, off)})

var errCompactAcked = errors.New("compaction deletes unacknowledged entries, so a stream cannot have it together with refs acked")

func unknownRefs(s string) (string, error) {
	return "", fmt.Errorf("%.40q is not acked, delref, keepref or default", s)
}

func retentionOf(v resp.Value) Retention {
	n := func(name string) int64 { return Field(v, name).Int }
	suspended := Text(Field(v, "compact-suspended").Str)
	r := Retention{
		MaxAgeMS: n("trim-maxage"), MaxBytes: n("trim-maxbytes"), FullBytes: n("full-bytes"), Refs: Plain(Field(v, "trim-refs")),
		Own: each(Field(v, "own"), Plain), Compact: cmp.Or(Text(Field(v, "compact").Str), suspended), CompactSuspended: suspended != "",
		Bytes: n("bytes"), Trimmed: n("trimmed"), TrimmedPending: n("trimmed-pending"), Expiring: n("expiring"),
		Scheduled: n("scheduled"), ScheduledBytes: n("scheduled-bytes"), Fence: n("fence"),
		Walking: Plain(Field(v, "walk")) == "YES", NextStepMS: n("next-step-ms"),
		DeleteEmptyMS: n("delete-empty"), LocalMaxAgeMS: n("local-maxage"), LocalMaxBytes: n("local-maxbytes"),
	}
	if r.ColdEntries = n("cold-entries"); r.tiers() || r.ColdEntries > 0 {
		r.LocalBytes, r.ColdBytes, r.ColdSegments = n("local-bytes"), n("cold-bytes"), n("cold-segments")
	}
	if most := Field(v, "trim-maxlen"); !most.IsNull() {
		r.MaxEntries = &most.Int
	}
	return r
}

// set changes one limit. word is a value that a node accepts for the option; OFF and DEFAULT both remove the limit.
func (l *Limits) set(option, word string) {
	switch word = strings.ToLower(word); strings.ToUpper(option) { // in a stored rule, 6M is six minutes
	case trimMaxAge:
		l.MaxAgeMS, _ = input.Millis(word)
	case trimMaxBytes:
		l.MaxBytes, _ = input.Size(word)
	case fullBytes:
		l.FullBytes, _ = input.Size(word)
	case deleteEmpty:
		l.DeleteEmptyMS, _ = input.Millis(word)
	case localMaxAge:
		l.LocalMaxAgeMS, _ = input.Millis(word)
	case localMaxBytes:
		l.LocalMaxBytes, _ = input.Size(word)
	case trimMaxLen:
		l.MaxEntries = nil
		if n, err := strconv.ParseInt(word, 10, 64); err == nil {
			l.MaxEntries = &n
		}
	case trimRefs:
		if l.Refs = strings.ToUpper(word); l.Refs != keepRef && l.Refs != acked {
			l.Refs = delRef
		}
	}
}

// text returns a limit as a person types it, or "" if it is not set.
func (l *Limits) text(option string) string {
	switch {
	case option == trimMaxAge && l.MaxAgeMS > 0:
		return millis(l.MaxAgeMS)
	case option == trimMaxLen && l.MaxEntries != nil:
		return Number(*l.MaxEntries)
	case option == trimMaxBytes && l.MaxBytes > 0:
		return input.FormatSize(l.MaxBytes)
	case option == fullBytes && l.FullBytes > 0:
		return input.FormatSize(l.FullBytes)
	case option == deleteEmpty && l.DeleteEmptyMS > 0:
		return millis(l.DeleteEmptyMS)
	case option == localMaxAge && l.LocalMaxAgeMS > 0:
		return millis(l.LocalMaxAgeMS)
	case option == localMaxBytes && l.LocalMaxBytes > 0:
		return input.FormatSize(l.LocalMaxBytes)
	case option == trimRefs:
		return strings.ToLower(l.Refs)
	}
	return ""
}

// trims reports whether a limit deletes entries.
func (l *Limits) trims() bool { return l.MaxAgeMS > 0 || l.MaxEntries != nil || l.MaxBytes > 0 }

// tiers reports whether a limit moves entries to the bucket.
func (l *Limits) tiers() bool { return l.LocalMaxAgeMS > 0 || l.LocalMaxBytes > 0 }

// below reports whether the limit n deletes more than the limit was.
func below(n, was int64) bool { return n > 0 && (was == 0 || n < was) }

// tighter reports whether l deletes an entry that old would keep.
func (l *Limits) tighter(old *Limits) bool {
	return below(l.MaxAgeMS, old.MaxAgeMS) || below(l.MaxBytes, old.MaxBytes) ||
		l.MaxEntries != nil && (old.MaxEntries == nil || *l.MaxEntries < *old.MaxEntries) ||
		l.trims() && old.Refs == acked && l.Refs != acked
}

// predicate says what a stream does under l: "keeps entries for 30d".
func (l *Limits) predicate() string {
	keeps := "keeps " + cmp.Or(joined(" and ",
		textIf(l.MaxAgeMS > 0, "entries for "+l.text(trimMaxAge)),
		textIf(l.MaxEntries != nil, "at most "+Counted(*cmp.Or(l.MaxEntries, new(int64)), "entry")),
		textIf(l.MaxBytes > 0, "at most "+l.text(trimMaxBytes))), "all entries")
	switch {
	case l.Refs == acked && l.MaxEntries != nil && *l.MaxEntries == 0:
		keeps = "keeps an entry until all groups have acknowledged it"
	case l.Refs == acked && l.trims():
		keeps += ", but deletes only entries that all groups have acknowledged"
	}
	moves := joined(" or ", textIf(l.LocalMaxAgeMS > 0, "after "+l.text(localMaxAge)), textIf(l.LocalMaxBytes > 0, "beyond "+l.text(localMaxBytes)))
	return keeps + textIf(l.FullBytes > 0, ", and refuses new entries at "+l.text(fullBytes)) + textIf(l.tiers(), ", and moves entries to the bucket "+moves) +
		textIf(l.DeleteEmptyMS > 0, ", and is deleted when it has been empty for "+l.text(deleteEmpty)+", unless it has a group, a scheduled entry, a fence or a live IDMP token")
}

// Sentence describes the retention: "The stream keeps entries for 30d."
func (r *Retention) Sentence() string {
	return "The stream " + r.predicate() + "." +
		textIf(r.compacts(), fmt.Sprintf(" Of entries with the same %v, only the newest stays.", r.Compact))
}

func (r *Retention) compacts() bool { return r.Compact != "" && r.Refs != acked }

// owns reports whether an option is set for the stream itself.
func (r *Retention) owns(option string) bool { return slices.Contains(r.Own, strings.ToLower(option)) }

// Values returns the options that are set for the stream itself. The others are empty.
func (r *Retention) Values() Values {
	v := Values{"compact": textIf(r.Compact != "", r.Compact.String())}
	for _, o := range LimitOptions {
		v[o.Name] = textIf(r.owns(o.word), cmp.Or(r.text(o.word), "off"))
	}
	return v
}

var refsMeaning = map[string]string{
	delRef:  "are deleted too, unless they are pending in a group with retries",
	keepRef: "are deleted too but stay pending, unless their group has retries",
	acked:   "stay until all groups have acknowledged them",
}

// Facts describes the retention line by line. There is at least one line.
func (r *Retention) Facts() []Fact {
	var f facts
	for _, o := range LimitOptions {
		value, own := r.text(o.word), r.owns(o.word)
		if o.word == trimRefs {
			f.add(r.trims() || r.Refs != delRef, "unacknowledged", refsMeaning[r.Refs]+textIf(!own && r.Refs != delRef, " (from a rule)"))
			continue
		}
		f.add(value != "" || own, strings.ToLower(o.Label), cmp.Or(value, "off")+textIf(!own, " (from a rule)"))
	}
	f.add(r.Compact != "", "compacted by", r.Compact.String()+textIf(r.CompactSuspended, " (suspended while unacknowledged entries stay)"))
	f.add(len(f) == 0, "retention", "none")
	f.add(r.Bytes > 0, "size", Size(uint64(r.Bytes)))
	f.add(r.tiers() || r.ColdEntries > 0, "local", Size(uint64(r.LocalBytes)))
	f.add(r.ColdEntries > 0, "cold", Size(uint64(r.ColdBytes))+": "+Counted(r.ColdEntries, "entry")+" in "+Counted(r.ColdSegments, "segment"))
	f.add(r.Trimmed > 0, "deleted so far", Counted(r.Trimmed, "entry")+textIf(r.TrimmedPending > 0, ", and "+Number(r.TrimmedPending)+" pending in groups"))
	f.add(r.Expiring > 0, "expiring", Counted(r.Expiring, "entry"))
	f.add(r.Scheduled > 0, "scheduled", Counted(r.Scheduled, "entry")+", "+Size(uint64(r.ScheduledBytes)))
	f.add(r.Fence > 0, "fence", strconv.FormatInt(r.Fence, 10))
	f.add(r.Walking, "busy", "applies a new setting to the old entries")
	f.add(r.NextStepMS > 0, "next check", moment(r.NextStepMS))
	return f
}

// PlanRetention plans to change the RetentionOptions of a stream. Its effect says how many entries go at once.
// deletes reports whether the stream will delete entries that it keeps so far, or be deleted sooner, now or later.
func (c *Conn) PlanRetention(key string, v Values, now time.Time) (p Plan, deletes bool, err error) {
	words, err := optionWords(RetentionOptions, v)
	if err != nil {
		return Plan{}, false, err
	}
	s, err := c.Stream(key)
	if err != nil {
		return Plan{}, false, err
	}
	old := &s.Retention
	words = old.withoutIdleDefaults(words)
	next, err := c.changedRetention(key, old, words)
	if err != nil {
		return Plan{}, false, err
	}
	if s.Partitioning != nil {
		next.DeleteEmptyMS = 0 // it has no effect there
	}
	p = Plan{slices.Concat([]string{"XCFGSET", key}, words), next.Sentence()}
	if s.limitsEach(&next) {
		p.Effect += " Limits of entries and size apply to each of " + Counted(int64(s.Partitioning.Count), "partition") + "."
	}
	if !next.tighter(&old.Limits) && (!next.compacts() || old.compacts() && old.Compact == next.Compact) {
		return p, below(next.DeleteEmptyMS, old.DeleteEmptyMS), nil
	}
	lost, err := c.lossOf(key, &s, &next, now, time.Now().Add(countFor))
	p.Effect += fmt.Sprintf(" At this moment that deletes %v.", lost)
	return p, true, err
}

// withoutIdleDefaults drops the options that take back a local limit or a DELETE-EMPTY which is not set, unless no other option is
// left. So a plan that clears all options also works at a feature level that lacks these.
func (r *Retention) withoutIdleDefaults(words []string) (kept []string) {
	for pair := range slices.Chunk(words, 2) {
		needsLevel := pair[0] == localMaxAge || pair[0] == localMaxBytes || pair[0] == deleteEmpty
		if !needsLevel || pair[1] != byDefault || r.owns(pair[0]) {
			kept = append(kept, pair...)
		}
	}
	if kept == nil {
		return words
	}
	return kept
}

// changedRetention returns the retention that a stream has after an XCFGSET with these options.
func (c *Conn) changedRetention(key string, old *Retention, words []string) (Retention, error) {
	next := *old
	for pair := range slices.Chunk(words, 2) {
		switch option, word := pair[0], pair[1]; {
		case option == compactBy:
			next.Compact = Text(textIf(word != off, word))
		case word != byDefault:
			next.set(option, word)
		case old.owns(option):
			rules, err := c.Rules()
			if err != nil {
				return next, fmt.Errorf("a rule for many streams may take the place of %s, and the rules cannot be read: %w", option, err)
			}
			next.set(option, ruleFor(rules, key).word(option))
		}
	}
	if next.Compact != "" && next.Refs == acked && (!old.CompactSuspended || next.Compact != old.Compact) {
		return next, &OptionError{"compact", errCompactAcked}
	}
	return next, nil
}
