package admin

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"time"

	"millrace/resp"
)

// A filter is an expression for XREAD FILTER. The nodes apply it, so an entry that does not match stays where it is.
// An entry on which the filter fails does not match.

// FilterExample shows the form of a filter.
const FilterExample = `f.status == "paid"`

// CheckFilter returns an error if the node would refuse to read the stream at key with a filter. It reads no entry.
func (c *Conn) CheckFilter(key, filter string) error {
	after := parseID(maxID).before() // a partitioned stream answers a read after maxID without a look at the filter
	_, err := c.Do("XREAD", "FILTER", filter, "STREAMS", key, after.String())
	if BadFilter(err) {
		return fmt.Errorf("%w. An example of a filter is %s && int(f.count) > 1 && double(f.total) > 9.5", err, FilterExample)
	}
	return err
}

// BadFilter reports whether err is about a mistake in a filter.
func BadFilter(err error) bool { return Refused(err, "ERR FILTER") }

// Batch is the result of one XREAD. With a filter, it may have come far without finding an entry.
type Batch struct {
	Entries []Entry
	// Reached is the ID after which the next read goes on. It is empty if the rest of the stream has nothing to read.
	Reached string
}

// read runs XREAD with some options, and with a filter unless that is empty. It also returns the rows of the reply.
func (c *Conn) read(key, after, filter string, options ...string) (b Batch, rows resp.Value, err error) {
	if filter != "" {
		options = append(options, "FILTER", filter)
	}
	v, err := c.glance(nil, slices.Concat([]string{"XREAD"}, options, []string{"STREAMS", key, after})...)
	rows = at(at(v, 0), 1)
	if b.Entries = each(rows, entryOf); len(b.Entries) == 0 {
		return b, rows, err
	}
	last := len(b.Entries) - 1
	b.Reached = b.Entries[last].ID
	if fields := at(rows.Elems[last], 1); fields.IsNull() { // the node has stopped at an entry that does not match
		b.Entries = b.Entries[:last]
	}
	return b, rows, err
}

// Await reads up to BriefElems entries after an ID that match a filter, which may be empty. If there is none, it waits for up to wait.
func (c *Conn) Await(key, after, filter string, wait time.Duration) (Batch, error) {
	b, _, err := c.read(key, after, filter, "COUNT", strconv.Itoa(BriefElems), "BLOCK", fmt.Sprint(wait.Milliseconds()))
	return b, err
}

// ReplayMatches is [Conn.Replay] for the entries that match a filter, after one ID and up to another. progress hears the ID
// that each read has reached.
func (c *Conn) ReplayMatches(key, after, upTo, filter string, progress func(reached string)) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		for count := firstReplayed; CompareIDs(after, upTo) < 0; {
			b, rows, err := c.read(key, after, filter, "COUNT", strconv.Itoa(count))
			if count > 1 && wantsFewer(err) {
				count /= 2
				continue
			}
			if err != nil {
				yield(Entry{}, err)
				return
			}
			for _, e := range b.upTo(parseID(upTo)) {
				if !yield(e, nil) {
					return
				}
			}
			if b.Reached == "" {
				return
			}
			after, count = b.Reached, NextCount(count, rows)
			progress(after)
		}
	}
}

// upTo returns the entries of b whose IDs are not above last.
func (b *Batch) upTo(last entryID) []Entry {
	n := len(b.Entries)
	for n > 0 && last.less(parseID(b.Entries[n-1].ID)) {
		n--
	}
	return b.Entries[:n]
}

// Search reads the entries of a stream that match a filter, the newest first, in steps of bounded work.
//
// Only XREAD has a filter, and it reads upwards. So each step reads a window of IDs upwards, which ends at the newest entry that
// is yet to be searched. Nobody tells how many entries lie between two IDs, so the width of a window follows from the last one:
//
//	oldest                                              newest
//	  ··· |------------ 3 ------------>|---- 2 ---->|- 1 ->|
//
// A window that takes more than windowReads reads is given up for a narrower one. That also bounds the matches that a step holds.
type Search struct {
	// Until is the greatest ID that is yet to be searched, or "+". It is empty at the end. A new Search can go on from it.
	Until string

	c           *Conn
	key, filter string
	width       idSpan // of the next window; zero before the first
	count       int    // of entries in the next step without a filter
}

// windowReads bounds the reads of one window. Each ends after a Page of matches, or after some thousand other entries.
const windowReads = 8

// Search begins a search at an ID or "+". All entries match an empty filter.
func (c *Conn) Search(key, until, filter string) *Search {
	return &Search{Until: until, c: c, key: key, filter: filter, count: Page}
}

// Done reports whether the search has passed the oldest entry.
func (s *Search) Done() bool { return s.Until == "" }

// Step returns the next matches, which may be none, and lowers Until. After an error, Until is as before.
func (s *Search) Step() ([]Entry, error) {
	entries, err := s.step()
	if Refused(err, "TIERLOST") { // the entries above the lost ones can be read
		s.width, s.count = idSpan{seq: 1}, 1
		return s.step()
	}
	return entries, err
}

func (s *Search) step() ([]Entry, error) {
	if s.filter == "" {
		return s.nextPage()
	}
	count := 1
	if s.width == (idSpan{}) {
		count = Page // they give the first width
	}
	newest, err := s.c.Newest(s.key, s.Until, count)
	if err != nil {
		return nil, err
	}
	if len(newest) == 0 {
		s.Until = ""
		return nil, nil
	}
	last := parseID(newest[0].ID)
	first := s.width.below(last)
	if count == Page {
		first = parseID(newest[len(newest)-1].ID)
		s.width = spanOf(first, last)
	}
	return s.nextWindow(first, last)
}

// nextWindow returns the matches from first to last, or those of an upper part of that range.
func (s *Search) nextWindow(first, last entryID) ([]Entry, error) {
	var found []Entry
	for after, reads := first.before(), 1; ; reads++ {
		b, _, err := s.c.read(s.key, after.String(), s.filter, "COUNT", strconv.Itoa(Page))
		if err != nil {
			return nil, err
		}
		found, after = append(found, b.upTo(last)...), parseID(b.Reached)
		complete := b.Reached == "" || !after.less(last)
		switch {
		case complete:
			s.widen(reads, spanOf(first, after))
			s.pass(first)
			slices.Reverse(found)
			return found, nil
		case reads == windowReads:
			s.width = narrower(spanOf(first, after), spanOf(after, last)).half()
			first = s.width.below(last)
			found, after, reads = nil, first.before(), 0
		}
	}
}

// widen aims at four reads for the next window. The last one took some reads, which have covered a span, also beyond its end.
func (s *Search) widen(reads int, covered idSpan) {
	switch reads {
	case 1:
		s.width = wider(s.width, covered).times(4)
	case 2:
		s.width = s.width.times(2)
	}
}

// pass notes that the search is done from an ID on.
func (s *Search) pass(id entryID) {
	if id.seq == 0 {
		s.width = wider(s.width, idSpan{ms: 1}) // a span of sequence numbers would never leave its millisecond
	}
	if s.Until = id.before().String(); id == (entryID{}) {
		s.Until = ""
	}
}

// nextPage is a step without a filter. A page has more than Page entries only if a brief Conn keeps all of them whole.
func (s *Search) nextPage() ([]Entry, error) {
	entries, err := s.c.Newest(s.key, s.Until, s.count)
	isCut := slices.ContainsFunc(entries, func(e Entry) bool { return e.Cut })
	if s.count > Page && (isCut || wantsFewer(err)) {
		s.count = Page
		return s.nextPage()
	}
	if err != nil {
		return nil, err
	}
	if len(entries) < s.count {
		s.Until = ""
		return entries, nil
	}
	s.pass(parseID(entries[len(entries)-1].ID))
	bytes := 0
	for i := range entries {
		bytes += entries[i].Bytes()
	}
	areSmall := !isCut && bytes/len(entries) < briefTotal/BriefElems/2
	if s.count = Page; areSmall {
		s.count = BriefElems
	}
	return entries, nil
}

// idSpan is the width of a range of IDs: whole milliseconds, or else sequence numbers within one millisecond.
type idSpan struct{ ms, seq uint64 }

// spanOf returns the distance from one ID up to another, but at least one sequence number.
func spanOf(from, to entryID) idSpan {
	switch {
	case !from.less(to):
		return idSpan{seq: 1}
	case from.ms == to.ms:
		return idSpan{seq: to.seq - from.seq}
	}
	return idSpan{ms: to.ms - from.ms}
}

// below returns the first ID of the range of this width that ends with last.
func (w idSpan) below(last entryID) entryID {
	if w.ms > 0 {
		return entryID{ms: last.ms - min(w.ms-1, last.ms)}
	}
	return entryID{last.ms, last.seq - min(w.seq-1, last.seq)}
}

// half rounds up, so that a span never becomes empty.
func (w idSpan) half() idSpan { return idSpan{w.ms - w.ms/2, w.seq - w.seq/2} }

func (w idSpan) times(n uint64) idSpan {
	return idSpan{min(w.ms, math.MaxUint64/n) * n, min(w.seq, math.MaxUint64/n) * n}
}

func narrower(a, b idSpan) idSpan {
	if entryID(a).less(entryID(b)) {
		return a
	}
	return b
}

func wider(a, b idSpan) idSpan {
	if entryID(a).less(entryID(b)) {
		return b
	}
	return a
}
