package figures

import (
	"fmt"

	"millrace/admin"
)

// unknown stands in a table for a figure that nobody knows.
const unknown = "unknown"

// StreamRate returns the entries that are added to a stream each second.
func StreamRate(s *admin.Stream) string {
	if s.RateUnknown {
		return unknown
	}
	return admin.Rate(s.Rate)
}

// QueueRate returns the InRate or the OutRate of a queue.
func QueueRate(perSecond float64) string {
	if perSecond == admin.Unknown {
		return unknown
	}
	return admin.Rate(perSecond)
}

// OldestWait returns how long the oldest element of a queue has waited, or "-" if no element waits.
func OldestWait(q *admin.Queue) string {
	switch q.OldestMS {
	case admin.Unknown:
		return unknown
	case 0:
		return "-"
	}
	return admin.Age(q.OldestMS)
}

// DatabaseSize returns the space that one copy of a database takes on disk.
func DatabaseSize(d *admin.Database) string {
	if d.Bytes == nil {
		return unknown
	}
	return admin.Size(uint64(*d.Bytes))
}

// HotKeyName returns the key, with its partition if it has one.
func HotKeyName(k *admin.HotKey) string {
	if k.Partition == nil {
		return k.Key.String()
	}
	return fmt.Sprintf("%s (partition %d)", k.Key, *k.Partition)
}
