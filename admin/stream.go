package admin

import (
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/resp"
)

// Entry is an entry of a stream.
type Entry struct {
	ID     string    `json:"id"`
	Fields [][2]Text `json:"fields"` // name and value
	// Cut says that a brief Conn has dropped fields, or parts of them.
	Cut bool `json:"-"`
}

func entryOf(v resp.Value) Entry {
	words := at(v, 1)
	e := Entry{ID: Plain(at(v, 0)), Fields: make([][2]Text, 0, len(words.Elems)/2), Cut: words.Int > 0}
	for i := 0; i < len(words.Elems); i += 2 {
		name, value := at(words, i), at(words, i+1)
		e.Fields = append(e.Fields, [2]Text{Text(name.Str), Text(value.Str)})
		e.Cut = e.Cut || name.Int+value.Int > 0
	}
	return e
}

// AppendJSON appends e as json.Marshal writes it. That would parse each field once more after Text.MarshalJSON.
func (e *Entry) AppendJSON(b []byte) []byte {
	b = Text(e.ID).appendJSON(append(b, `{"id":`...))
	b = append(b, `,"fields":[`...)
	for i, f := range e.Fields {
		if i > 0 {
			b = append(b, ',')
		}
		b = f[0].appendJSON(append(b, '['))
		b = f[1].appendJSON(append(b, ','))
		b = append(b, ']')
	}
	return append(b, "]}"...)
}

// Get returns the last value of a field, or "". The last one counts because a dead letter gets its own fields at the end.
func (e *Entry) Get(name string) Text {
	for _, f := range slices.Backward(e.Fields) {
		if string(f[0]) == name {
			return f[1]
		}
	}
	return ""
}

// Summary returns the fields on one line: "item=7 size=XL".
func (e *Entry) Summary() string {
	pairs := make([]string, len(e.Fields))
	for i, f := range e.Fields {
		pairs[i] = f[0].String() + "=" + f[1].String()
	}
	return strings.Join(pairs, " ")
}

// Bytes returns the size of the names and values of e.
func (e *Entry) Bytes() (n int) {
	for _, f := range e.Fields {
		n += len(f[0]) + len(f[1])
	}
	return n
}

// Time returns the time in the ID, in UTC, or "-" if the ID is too large for one.
func (e *Entry) Time() string {
	first, _, _ := strings.Cut(e.ID, "-")
	ms, err := strconv.ParseInt(first, 10, 48)
	if err != nil {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

// Range runs XRANGE.
func (c *Conn) Range(key, from, to string, count int) ([]Entry, error) {
	v, err := c.glance(nil, "XRANGE", key, from, to, "COUNT", strconv.Itoa(count))
	return each(v, entryOf), err
}

// Newest runs XREVRANGE, down to the start of the stream.
func (c *Conn) Newest(key, from string, count int) ([]Entry, error) {
	v, err := c.glance(nil, "XREVRANGE", key, from, "-", "COUNT", strconv.Itoa(count))
	return each(v, entryOf), err
}

// Walk yields the entries from one bound of XRANGE to another, and reads page of them at a time. If back is set, it walks
// from the greater bound down. It ends after an error.
func (c *Conn) Walk(key, from, to string, page int, back bool) iter.Seq2[Entry, error] {
	command := "XRANGE"
	if back {
		command = "XREVRANGE"
	}
	return func(yield func(Entry, error) bool) {
		for from != "("+maxID || back {
			v, err := c.glance(nil, command, key, from, to, "COUNT", strconv.Itoa(page))
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, e := range each(v, entryOf) {
				from = "(" + e.ID
				if !yield(e, nil) {
					return
				}
			}
			if len(v.Elems) < page {
				return
			}
		}
	}
}

// Replay is Walk upwards, for a caller that wants all entries of a long range. Its pages follow the size of the entries.
func (c *Conn) Replay(key, from, to string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for count := firstReplayed; from != "("+maxID; {
			v, err := c.Do("XRANGE", key, from, to, "COUNT", strconv.Itoa(count))
			if count > 1 && wantsFewer(err) {
				count /= 2
				continue
			}
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, row := range v.Elems {
				if !yield(entryOf(row), nil) {
					return
				}
			}
			if len(v.Elems) < count {
				return
			}
			from, count = "("+Plain(at(v.Elems[count-1], 0)), NextCount(count, v)
		}
	}
}

// wantsFewer reports whether a read that has failed with err may succeed with a lower count: its reply is too large, or only its
// first entries can be read.
func wantsFewer(err error) bool { return Refused(err, "ERR", "TIERLOST") }

const (
	// firstReplayed is the number of entries in the first page of Replay.
	firstReplayed = 4
	// A page of NextCount has up to mostRows, and about pageBytes if its rows are as large as those of the page before.
	mostRows  = 1000
	pageBytes = 256 << 10
)

// NextCount returns the number of rows to ask for after a page for which count rows were asked.
func NextCount(count int, page resp.Value) int {
	return min(count*pageBytes/replyBytes(page)+1, 4*count, mostRows)
}

// replyBytes returns about the size of a reply, which is above zero.
func replyBytes(v resp.Value) int {
	n := 8 + len(v.Str)
	for _, e := range v.Elems {
		n += replyBytes(e)
	}
	return n
}

const (
	maxSequence = "18446744073709551615"
	maxID       = maxSequence + "-" + maxSequence
	// Page is a number of entries whose reply stays below a node's limits, even if each has a megabyte.
	Page = 15
	// maxSteps bounds the entries that are read to count them, or to move a group.
	maxSteps = 10_000
	// countFor bounds the time for counting.
	countFor = time.Second
)

// Count returns the number of entries between two bounds of XRANGE: "17 entries", or "more than 10,000 entries" if counting takes too long.
func (c *Conn) Count(key, from, to string) (string, error) {
	n, all, err := c.count(key, from, to, time.Now().Add(countFor))
	if !all && n == 0 {
		return "an unknown number of entries", err
	}
	return textIf(!all, "more than ") + Counted(n, "entry"), err
}

// count stops at cold entries that cannot be read, because the change that is being planned may be the way past them.
func (c *Conn) count(key, from, to string, deadline time.Time) (n int64, all bool, err error) {
	n, all, err = c.scan(key, from, to, deadline, func(*Entry) error { return nil })
	if Unreadable(err) {
		return n, false, nil
	}
	return n, all, err
}

// Unreadable reports whether err may be the reply to a read of cold entries that the bucket does not give.
func Unreadable(err error) bool { return Refused(err, "TIERLOST", "TRYAGAIN") }

// scan calls visit with the entries between two bounds of XRANGE, but with at most maxSteps, and with little more than a page after
// the deadline. It returns their number, and whether they were all.
func (c *Conn) scan(key, from, to string, deadline time.Time, visit func(*Entry) error) (n int64, all bool, err error) {
	for e, err := range c.Walk(key, from, to, Page, false) {
		if err != nil || n == maxSteps || n > Page && time.Now().After(deadline) {
			return n, false, err
		}
		if err := visit(&e); err != nil {
			return n, false, err
		}
		n++
	}
	return n, true, nil
}

// StreamInfo is XINFO STREAM without its entries.
type StreamInfo struct {
	Entries int64  `json:"entries"`
	Added   int64  `json:"added"`
	Groups  int64  `json:"groups"`
	FirstID string `json:"first_id"` // of the oldest entry
	LastID  string `json:"last_id"`  // the greatest ever
	// Policy has the fields of XINFO STREAM key POLICY that are set.
	Policy map[string]Text `json:"policy"`
	// Retention has the same with exact numbers.
	Retention Retention `json:"-"`
	// Partitioning is nil for an ordinary stream.
	Partitioning *Partitioning `json:"partitioning,omitempty"`
}

// Stream describes a stream as it is now. It reads no cold entry, so that it works while the bucket is away.
func (c *Conn) Stream(key string) (StreamInfo, error) {
	policy, err := c.Do("XINFO", "STREAM", key, "POLICY")
	if err != nil {
		return StreamInfo{}, err
	}
	words := []string{"XINFO", "STREAM", key}
	if Field(policy, "cold-entries").Int > 0 {
		words = append(words, "COUNTS")
	}
	v, err := c.glance(nil, words...)
	if err != nil {
		return StreamInfo{}, err
	}
	parts, err := c.partitioning(key, policy)
	return StreamInfo{
		Entries: Field(v, "length").Int, Added: Field(v, "entries-added").Int, Groups: Field(v, "groups").Int,
		FirstID: Plain(Field(v, "recorded-first-entry-id")), LastID: Plain(Field(v, "last-generated-id")),
		Policy: policyOf(policy), Retention: retentionOf(policy), Partitioning: parts,
	}, err
}

// policyOf returns the fields of an XINFO … POLICY that are set, so that a stream without a policy shows none.
func policyOf(v resp.Value) map[string]Text {
	set := map[string]Text{}
	for i := 0; i < len(v.Elems); i += 2 {
		name, value := Plain(at(v, i)), at(v, i+1)
		switch {
		case isUnset(name, value), name == "name", name == "next-retry-ms", name == "lag-ms", name == "partitions", name == "parked", name == "keyless":
		case name == "ack-timeout", name == "trim-maxage", name == "local-maxage", name == "delete-empty":
			set[name] = Text(Age(value.Int))
		default:
			set[name] = Text(Plain(value))
		}
	}
	return set
}

// isUnset reports whether a field of a policy has the value that it has without a policy.
func isUnset(name string, value resp.Value) bool {
	switch text := Plain(value); {
	case value.IsNull():
		return true
	case value.Kind == resp.KindInt:
		return value.Int == 0 && name != "trim-maxlen" // a work queue keeps no entry
	case value.Kind == resp.KindArray:
		return len(value.Elems) == 0
	case name == "trim-refs":
		return text == "DELREF"
	default:
		return text == "NO" && name != "dead-letter" && name != "compact" // a stream or a field may be called NO
	}
}
