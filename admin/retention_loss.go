package admin

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strconv"
	"strings"
	"time"
)

// loss says how many entries a retention deletes at once. Counting is bounded, so the number may be known only as a range.
type loss struct {
	least, most int64
	of          int64 // all entries
	estimated   bool  // from the sizes of a few entries
}

// String returns "3 of 5 entries", or a range.
func (l loss) String() string {
	n := Number(l.most)
	switch {
	case l.of == 0:
		return "nothing"
	case l.most == 0:
		n = "none"
	case l.least == 0:
		n = "up to " + n
	case l.least < l.most:
		n = "between " + Number(l.least) + " and " + n
	case l.estimated:
		n = "about " + n
	}
	return n + " of " + Counted(l.of, "entry")
}

// trim adds a limit that deletes from the start of the stream, as all limits do.
func (l *loss) trim(least, most int64) {
	l.least, l.most = min(max(l.least, least), l.of), min(max(l.most, most), l.of)
}

// lossOf returns the entries of the stream s that go if it gets the retention r. After the deadline, it reads one page for each count.
func (c *Conn) lossOf(key string, s *StreamInfo, r *Retention, now, deadline time.Time) (loss, error) {
	l := loss{of: s.Entries}
	if s.Entries == 0 || r.Refs == acked && s.Groups == 0 {
		return l, nil
	}
	if r.MaxEntries != nil {
		l.trim(s.beyond(*r.MaxEntries))
	}
	if r.MaxAgeMS > 0 {
		least, most, err := c.tooOld(key, s, now.UnixMilli(), r.MaxAgeMS, deadline)
		if l.trim(least, most); err != nil {
			return l, err
		}
	}
	if r.MaxBytes > 0 {
		size, err := c.entrySize(key, s)
		if err != nil {
			return l, err
		}
		least, most := s.beyond(r.MaxBytes / size)
		l.estimated = least > l.least
		l.trim(least, most)
	}
	if r.Refs == acked {
		l.least = 0 // the groups may hold any of them
	}
	c.spare(key, s, &l)
	if !r.compacts() {
		return l, nil
	}
	least, most, err := c.superseded(key, s, r.Compact, deadline)
	l.trim(least, l.most+most)
	return l, err
}

// spare lowers the least loss by the entries that a trim of s may spare, and reports whether there are any.
func (c *Conn) spare(key string, s *StreamInfo, l *loss) bool {
	if l.least == 0 || s.Groups == 0 {
		return false
	}
	n := c.pendingWithRetries(key)
	l.least -= min(l.least, n)
	return n > 0
}

// pendingWithRetries returns an upper bound of the entries that a trim spares. It is zero if the user may not ask, so that a
// preview rather names too great a loss.
func (c *Conn) pendingWithRetries(key string) (n int64) {
	groups, _ := c.GroupsOf(key)
	pending := make(map[Text]int64)
	for i := range groups {
		pending[groups[i].Name] = groups[i].Pending
	}
	policies, _ := c.glance(nil, "XINFO", "GROUPS", key, "POLICY")
	for _, row := range policies.Elems {
		if policy := retryOf(row); policy.retries() {
			n += pending[nameOf(row)]
		}
	}
	return n
}

// firstTimeMS is the start of 2001. A node takes no smaller number in an ID for a time.
const firstTimeMS = 978_307_200_000

// tooOld returns bounds for the entries that are older than maxAgeMS.
func (c *Conn) tooOld(key string, s *StreamInfo, nowMS, maxAgeMS int64, deadline time.Time) (least, most int64, err error) {
	newest, err := c.Newest(key, "+", 1)
	if Unreadable(err) {
		return 0, s.Entries, nil
	}
	if err != nil || len(newest) == 0 {
		return 0, 0, err
	}
	if idMS(s.FirstID) < firstTimeMS || idMS(newest[0].ID) > uint64(nowMS+time.Second.Milliseconds()) {
		// The IDs are no times. Such entries count from the moment at which the stream got its first limit of age.
		if s.Retention.MaxAgeMS == 0 {
			return 0, 0, nil
		}
		return 0, s.Entries, nil
	}
	from := fmt.Sprint(max(nowMS-maxAgeMS, 1), "-0")
	older, all, err := c.count(key, "-", "("+from, deadline)
	if all || err != nil {
		return older, older, err
	}
	newer, all, err := c.count(key, from, "+", deadline.Add(countFor))
	if all {
		older = s.Entries - newer
	}
	return older, s.Entries - newer, err
}

// idMS returns the first number of an ID.
func idMS(id string) uint64 {
	first, _, _ := strings.Cut(id, "-")
	ms, _ := strconv.ParseUint(first, 10, 64)
	return ms
}

// entrySize returns the average bytes of an entry, at least 1. Unless the stream knows its size, the newest entries stand for all.
func (c *Conn) entrySize(key string, s *StreamInfo) (int64, error) {
	if s.Retention.Bytes > 0 {
		return max(s.Retention.Bytes/s.Entries, 1), nil
	}
	// A node counts as Redis stores entries: the names of fields once for many entries, and a few bytes for each ID and value.
	const entryOverhead, valueOverhead = 9, 2
	v, err := c.glance(nil, "XREVRANGE", key, "+", "-", "COUNT", strconv.Itoa(Page))
	total := int64(0)
	for _, e := range v.Elems {
		total += entryOverhead
		for words, i := at(e, 1), 1; i < len(words.Elems); i += 2 {
			total += valueOverhead + int64(len(words.Elems[i].Str)) + words.Elems[i].Int
		}
	}
	return max(total/int64(max(len(v.Elems), 1)), 1), err
}

// superseded returns bounds for the entries that have a newer one with the same value of a field.
func (c *Conn) superseded(key string, s *StreamInfo, field Text, deadline time.Time) (least, most int64, err error) {
	seed, seen, certain := maphash.MakeSeed(), map[uint64]bool{}, int64(0)
	_, _, err = c.scan(key, "-", "+", deadline, func(e *Entry) error {
		if e.Cut {
			return nil
		}
		if certain++; slices.ContainsFunc(e.Fields, func(f [2]Text) bool { return f[0] == field }) {
			value := maphash.Comparable(seed, e.Get(string(field)))
			if seen[value] {
				least++
			}
			seen[value] = true
		}
		return nil
	})
	return least, least + max(s.Entries-certain, 0), err
}
