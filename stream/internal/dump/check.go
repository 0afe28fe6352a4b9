package dump

import (
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/lang/filter"
	"millrace/internal/protocol/command"
	"millrace/resp"
	"millrace/stream/internal/entries"
	"millrace/stream/internal/groups"
	"millrace/stream/internal/retention"
	"millrace/stream/internal/store"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

var errRestoreRecords = resp.Err(fmt.Sprintf("ERR the stream has more than %d entries and pending entries, too many for one RESTORE", keyspace.MaxRestoreRecords))

// CheckRestored refuses a stream that commands could not have made, or that is too many records for one step.
func CheckRestored(s *rdb.Stream) *resp.Value {
	if !Restorable(s) {
		return &keyspace.ErrRestoreFormat
	}
	if RestoredRecords(s) > keyspace.MaxRestoreRecords {
		return &errRestoreRecords
	}
	if len(s.Groups) > store.MaxGroups {
		return &store.ErrManyGroups
	}
	for i := range s.Chunks {
		for _, e := range s.Chunks[i].Entries {
			if len(groups.WithoutLetterFields(e.Words)) > 2*protocol.MaxEntryFields {
				return &protocol.ErrEntryFields
			}
		}
	}
	for i := range s.Groups {
		refusal := command.CheckGroupNames(s.Groups[i].Name)
		for _, c := range s.Groups[i].Consumers {
			if refusal == nil {
				refusal = command.CheckGroupNames(c.Name)
			}
		}
		if refusal != nil {
			return refusal
		}
	}
	return nil
}

// RestoredRecords returns the number of records that s becomes.
func RestoredRecords(s *rdb.Stream) int {
	n := len(s.Chunks) + 2*len(s.Scheduled)
	for i := range s.Chunks {
		n += len(s.Chunks[i].Entries)
	}
	for i := range s.Groups {
		n += 1 + 2*len(s.Groups[i].Consumers) + 3*len(s.Groups[i].Pending)
		if o := s.Groups[i].Order; o != nil {
			n += 2*len(s.Groups[i].Pending) + 3*len(o.Parked)
		}
	}
	if s.IDMP != nil {
		for i := range s.IDMP.Producers {
			n += 1 + 3*len(s.IDMP.Producers[i].IIDs)
		}
	}
	return n
}

// Restorable reports whether the policies and the idempotent IDs of s keep the bounds that commands keep.
func Restorable(s *rdb.Stream) bool {
	if own, ok := protocol.ParseRules(s.Policy); !ok || own.HasLocal() || !restorableQueue(s) {
		return false
	}
	m := s.IDMP
	if m == nil {
		return true
	}
	if m.Seconds < protocol.MinIDMPSeconds || m.Seconds > protocol.MaxIDMPSeconds || m.MaxSize < protocol.MinIDMPSize || m.MaxSize > protocol.MaxIDMPSize {
		return false
	}
	for _, p := range m.Producers {
		if len(p.Name) == 0 || uint64(len(p.IIDs)) > m.MaxSize {
			return false
		}
		for _, iid := range p.IIDs {
			if len(iid.Text) == 0 {
				return false
			}
		}
	}
	return true
}

// restorableQueue reports whether commands could have made the scheduled entries, the compaction and the retry policies of s.
func restorableQueue(s *rdb.Stream) bool {
	units := keyspace.MaxCallCost // for the compilation of filters: some hundred usual ones
	for i := range s.Groups {
		p, _, ok := groups.RestoredPolicy(&s.Groups[i])
		if p.Filter != "" {
			units -= filter.CompileCost(p.Filter)
		}
		if !ok || units < 0 || p.FilterRefusal() != nil || !restorableOrder(&s.Groups[i], p.Limits.KeyPending != 0) {
			return false
		}
	}
	names, numbers := map[string]bool{}, map[uint64]bool{0: true}
	for _, e := range s.Scheduled {
		one, err := protocol.DecodeScheduled(e.Record)
		if err != nil || !one.Valid() || names[string(one.Name)] || numbers[e.Ticket.Seq] || e.Ticket.Seq > s.Tickets || e.Ticket.MS > entries.MaxTicketPart {
			return false
		}
		if numbers[e.Ticket.Seq] = true; one.Repeats() {
			names[string(one.Name)] = true
		}
	}
	return len(names) <= entries.MaxRepeating && s.Tickets <= entries.MaxTicketPart && len(s.Compact) <= protocol.MaxCompactField
}

// AdmitRestored returns the refusal of a stream that the feature level or the policy for its name forbids, or nil. checked is
// the result of CheckRestored. It serves as keyspace.Restorer.Admit.
func AdmitRestored(tx *store.Tx, name []byte, s *rdb.Stream, checked *resp.Value) (refusal *resp.Value, err error) {
	if tx.InScript && tx.Level < level.GroupLimits && hasLimits(s) { // the script may store the refusal, and level 3 cannot read limits
		checked = &keyspace.ErrRestoreFormat
	}
	if groups.LacksLevelFor(tx, s) || entries.LacksLevelForZones(tx, s) {
		checked = &keyspace.ErrRestoreFormat
	}
	if refusal = checked; refusal == nil {
		if tx.Level < level.OrderedGroups && hasOrdered(s) {
			return &groups.ErrOrderedLevel, nil
		}
		if tx.Level < level.GroupLimits && hasLimits(s) {
			return &groups.ErrLimitLevel, nil
		}
		own, _ := protocol.ParseRules(s.Policy) // Restorable has checked it
		refusal, err = retention.RefuseCompacted(tx, name, string(s.Compact), &store.Policy{Own: own})
	}
	if err == nil && !tx.Mirroring { // a mirror must be able to copy all that its source has taken
		err = tx.StepUnanswered(FiltersCost(s))
	}
	return refusal, err
}

// FiltersCost returns the units for the filters that restorableQueue compiles at most. s may be nil.
func FiltersCost(s *rdb.Stream) (units int) {
	for i := 0; s != nil && i < len(s.Groups); i++ {
		if p, _, _ := groups.RestoredPolicy(&s.Groups[i]); p.Filter != "" {
			units += filter.CompileCost(p.Filter)
		}
	}
	return min(units, keyspace.MaxCallCost)
}

// hasOrdered reports whether s, which may be nil, has an ordered group.
func hasOrdered(s *rdb.Stream) bool {
	return s != nil && slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return g.Order != nil })
}

// hasLimits reports whether s, which may be nil, has a group with limits.
func hasLimits(s *rdb.Stream) bool {
	return s != nil && slices.ContainsFunc(s.Groups, func(g rdb.Group) bool { return !LimitsOf(&g).None() })
}

// LimitsOf returns the limits of a group in a payload. Its KEY-PENDING says that a group with an order is fair.
func LimitsOf(g *rdb.Group) protocol.GroupLimits {
	p, _, _ := groups.RestoredPolicy(g)
	return p.Limits
}
