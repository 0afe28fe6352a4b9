package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"millrace/admin"
	"millrace/internal/format/partition"
)

// partitions adds the section for the partitions of a stream. Their lag is that of one group, or the greatest of all if group is nil.
func (v *view) partitions(p *admin.Partitioning, group *admin.Text) {
	s := v.add(&section{ID: "partitions", Title: "Partitions", Live: true})
	s.Head, s.Empty = head("Partition", "#Shard", "#Entries", "#Most lag", "#Pending", "#Waiting groups"), "This user may not run XPART INFO."
	if group != nil {
		s.Head[3].Text = "Lag"
	}
	var failure error // each further partition would fail alike, or wait as long
	for _, part := range pageOf(v, s, p.WithOrigin()) {
		lag, pending := int64(admin.Unknown), int64(admin.Unknown)
		if failure == nil {
			lag, pending, failure = v.partitionLag(string(part.Name), group)
		}
		s.row(text(part.Number), number(int64(part.Shard)), number(part.Entries), figure(countText(lag)), figure(countText(pending)), number(part.WaitingGroups))
	}
	if len(p.WithOrigin()) <= pageRows {
		s.Links = nil
	}
	if admin.Refused(failure, "NOPERM") {
		s.warn("The lag of a partition needs the right to read it by its own name, as with the rule ~{p*}NAME.")
	} else {
		s.failed(failure)
	}
	if slices.ContainsFunc(p.Partitions, func(part admin.Partition) bool { return part.WaitingGroups > 0 }) {
		s.warn("A group delivers nothing from a new partition until it has caught up in the older one that had its keys.")
	}
}

// partitionLag returns the greatest lag and the sum of the pending entries in a partition, for one group or for all. Both may be unknown.
func (v *view) partitionLag(name string, group *admin.Text) (lag, pending int64, err error) {
	if !v.may("XINFO", "GROUPS", name) { // asking would put a refusal into the ACL log at each poll
		return admin.Unknown, admin.Unknown, admin.Refusal("NOPERM")
	}
	groups, err := v.conn.Do("XINFO", "GROUPS", name) // a partitioned stream has few groups
	if err != nil {
		return admin.Unknown, admin.Unknown, err
	}
	for _, g := range groups.Elems {
		if group != nil && admin.Text(admin.Field(g, "name").Str) != *group {
			continue
		}
		own := admin.Field(g, "lag")
		if pending += admin.Field(g, "pending").Int; own.IsNull() || lag == admin.Unknown {
			lag = admin.Unknown
		} else {
			lag = max(lag, own.Int)
		}
	}
	return lag, pending, nil
}

// partitionColumn says whether the entries of a stream are shown with their partitions. It is empty if not, and the cut if the
// stream has an origin. It is also the parameter that passes this on to the events of a tail.
type partitionColumn string

// withoutOrigin is the partitionColumn of any other partitioned stream.
const withoutOrigin = "true"

// newPartitionColumn returns the column of a partitioned stream.
func newPartitionColumn(cut string) partitionColumn {
	return partitionColumn(cmp.Or(cut, withoutOrigin))
}

// readPartitionColumn asks for the column of a stream. It is empty if the node does not tell, as for a user without XINFO.
func readPartitionColumn(c *admin.Conn, key string) partitionColumn {
	policy, _ := c.Do("XINFO", "STREAM", key, "POLICY")
	if admin.Field(policy, "partitions").Int == 0 {
		return ""
	}
	return newPartitionColumn(string(admin.Field(policy, "origin-cut").Str))
}

func (shown partitionColumn) head() []heading {
	if shown == "" {
		return entryHead()
	}
	columns := entryHead("Partition")
	columns[2].Class = "partition"
	return columns
}

// cells returns the cell for the partition of an entry, which its ID tells.
func (shown partitionColumn) cells(e *admin.Entry) []cell {
	if shown == "" {
		return nil
	}
	_, after, _ := strings.Cut(e.ID, "-")
	seq, _ := strconv.ParseUint(after, 10, 64) // the node has made the ID
	number := partition.OfSeq(seq)
	if shown != withoutOrigin && admin.CompareIDs(e.ID, string(shown)) <= 0 {
		number = partition.OriginNumber
	}
	return []cell{{Text: fmt.Sprint(number), Label: "Partition", Class: "partition"}}
}
