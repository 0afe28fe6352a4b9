package census

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"millrace/admin"
	"millrace/internal/format/database"
	"millrace/internal/format/detail"
	"millrace/internal/lang/glob"
)

// Kind says how rows of streams, groups or queues are listed.
type Kind[T any] struct {
	rows    func(*Table) iter.Seq[*T] // a row is valid until the next one
	leftOut func(*Table) int64
	key     func(*T) GroupKey
	sorts   map[string]func(*T) float64
	names   func(*T) []*admin.Text // of the streams in a row
	// conceal, if set, takes the facts about other streams that visible refuses out of row.
	conceal func(row *T, visible visibleFunc)
	// typ, if set, returns the type of the key of a row. Otherwise that is a stream.
	typ func(*T) string
	// db is set if the names of the rows lack their database. It returns that of a row.
	db func(*T) database.Number
}

// visibleFunc reports whether a user may see a key, by its type as TYPE names it and its stored name.
type visibleFunc = func(typ string, name []byte) bool

const streamType = "stream"

// Streams lists streams.
var Streams = Kind[admin.Stream]{
	rows: func(t *Table) iter.Seq[*admin.Stream] {
		return func(yield func(*admin.Stream) bool) {
			var row admin.Stream
			for _, s := range t.streams {
				row = t.stream(s)
				if !s.partition && !yield(&row) {
					return
				}
			}
		}
	},
	leftOut: func(t *Table) int64 { return t.Streams - t.rows.streams },
	key:     func(s *admin.Stream) GroupKey { return GroupKey{Stream: s.Name} },
	names:   func(s *admin.Stream) []*admin.Text { return []*admin.Text{&s.Name} },
	sorts: map[string]func(*admin.Stream) float64{
		"entries":   func(s *admin.Stream) float64 { return float64(s.Entries) },
		"bytes":     func(s *admin.Stream) float64 { return float64(s.Bytes) },
		"groups":    func(s *admin.Stream) float64 { return float64(s.Groups) },
		"lag":       func(s *admin.Stream) float64 { return float64(s.Lag) },
		"pending":   func(s *admin.Stream) float64 { return float64(s.Pending) },
		"age":       func(s *admin.Stream) float64 { return float64(s.OldestPendingMS) },
		"rate":      func(s *admin.Stream) float64 { return s.Rate },
		"scheduled": func(s *admin.Stream) float64 { return float64(s.Scheduled) },
	},
}

// Groups lists groups.
var Groups = Kind[admin.Group]{
	rows: func(t *Table) iter.Seq[*admin.Group] {
		return func(yield func(*admin.Group) bool) {
			var row admin.Group
			for _, s := range t.streams {
				for i := range s.groups {
					row = t.group(s, &s.groups[i])
					if !yield(&row) {
						return
					}
				}
			}
		}
	},
	leftOut: func(t *Table) int64 { return t.Groups - t.rows.groups },
	key:     func(g *admin.Group) GroupKey { return GroupKey{g.Stream, g.Name} },
	names:   func(g *admin.Group) []*admin.Text { return []*admin.Text{&g.Stream, &g.DeadStream} },
	sorts: map[string]func(*admin.Group) float64{
		"lag":       func(g *admin.Group) float64 { return float64(uint64(g.Lag)) }, // an unknown lag is the greatest
		"lag-age":   lagAge,
		"state":     urgency,
		"consumers": func(g *admin.Group) float64 { return float64(g.Consumers) },
		"pending":   func(g *admin.Group) float64 { return float64(g.Pending) },
		"age":       func(g *admin.Group) float64 { return float64(g.OldestPendingMS) },
		"dead":      func(g *admin.Group) float64 { return float64(g.DeadLetters) },
		"depth":     func(g *admin.Group) float64 { return float64(g.DeadDepth) },
	},
	conceal: func(g *admin.Group, visible visibleFunc) {
		if g.DeadStream != "" && !visible(streamType, []byte(g.DeadStream)) {
			g.DeadStream, g.DeadDepth, g.DeadShared = "", admin.UnknownDepth, false
		}
	},
}

// Queues lists lists and sorted sets.
var Queues = Kind[admin.Queue]{
	rows: func(t *Table) iter.Seq[*admin.Queue] {
		return func(yield func(*admin.Queue) bool) {
			var row admin.Queue
			for _, q := range t.queues {
				row = t.queue(q)
				if !yield(&row) {
					return
				}
			}
		}
	},
	leftOut: func(t *Table) int64 { return t.Queues - t.rows.queues },
	key:     func(q *admin.Queue) GroupKey { return GroupKey{q.Name, admin.Text(strconv.Itoa(q.DB))} },
	names:   func(*admin.Queue) []*admin.Text { return nil },
	typ:     func(q *admin.Queue) string { return q.Type },
	db:      func(q *admin.Queue) database.Number { return database.Number(q.DB) },
	sorts: map[string]func(*admin.Queue) float64{
		"depth":   func(q *admin.Queue) float64 { return float64(q.Depth) },
		"in":      func(q *admin.Queue) float64 { return q.InRate },
		"out":     func(q *admin.Queue) float64 { return q.OutRate },
		"waiting": func(q *admin.Queue) float64 { return float64(q.Waiting) },
		"leases":  func(q *admin.Queue) float64 { return float64(q.Leases) },
		"age":     func(q *admin.Queue) float64 { return float64(q.OldestMS) },
	},
}

// MaxPattern bounds a pattern in bytes, because the work of matching grows with it.
const MaxPattern = 256

// maxNameBytes bounds the names in one node's part of a listing.
const maxNameBytes = 1 << 20

// Parse reads the options of MILLRACE STREAMS, GROUPS or QUEUES.
func (k Kind[T]) Parse(words []string) (admin.Query, error) {
	q, err := ParseQuery(words, slices.Sorted(maps.Keys(k.sorts)), k.db != nil)
	q.Sort = cmp.Or(q.Sort, "name")
	return q, err
}

// ParseQuery reads the options of a listing. sorts are the words that SORT takes beside "name". Without that option, Sort is empty.
func ParseQuery(words, sorts []string, takesDB bool) (q admin.Query, err error) {
	q = admin.Query{Match: "*", Count: 100}
	for ; len(words) > 0; words = words[1:] {
		typed := words[0]
		option := strings.ToUpper(typed)
		if option == "DESC" {
			q.Desc = true
			continue
		}
		if words = words[1:]; len(words) == 0 {
			return q, fmt.Errorf("%w: %s is no option, or lacks its value", errSyntax, detail.Quote(typed))
		}
		switch option {
		case "MATCH":
			if q.Match = words[0]; len(q.Match) > MaxPattern {
				err = fmt.Errorf("the pattern is longer than %d bytes", MaxPattern)
			}
		case "SORT":
			if q.Sort = strings.ToLower(words[0]); q.Sort != "name" && !slices.Contains(sorts, q.Sort) {
				err = fmt.Errorf("SORT takes name, %s: got %s", strings.Join(sorts, ", "), detail.Quote(words[0]))
			}
		case "OFFSET":
			q.Offset, err = upTo(option, words[0], admin.MaxOffset)
		case "COUNT":
			q.Count, err = upTo(option, words[0], admin.MaxCount)
		case "DB":
			if !takesDB {
				return q, fmt.Errorf("%w: unexpected %s", errSyntax, detail.Quote(typed))
			}
			var n int
			n, err = upTo(option, words[0], database.Count-1)
			q.DB = strconv.Itoa(n)
		default:
			err = fmt.Errorf("%w: unexpected %s", errSyntax, detail.Quote(typed))
		}
		if err != nil {
			return q, err
		}
	}
	return q, nil
}

// InDatabase limits q to the streams of a numbered database. A listing for database 0 has all streams, under their stored names.
func InDatabase(q admin.Query, db database.Number) (admin.Query, error) {
	if q.Match = string(db.Key([]byte(q.Match))); len(q.Match) > MaxPattern {
		return q, fmt.Errorf("the pattern is longer than %d bytes", MaxPattern-len(db.Key(nil)))
	}
	return q, nil
}

// WithoutPrefix returns l with the names that the clients of a database use. It changes the rows of l.
func (k Kind[T]) WithoutPrefix(l admin.Listing[T], db database.Number) admin.Listing[T] {
	for i := range l.Rows {
		for _, name := range k.names(&l.Rows[i]) {
			*name = admin.Text(db.Name([]byte(*name)))
		}
	}
	return l
}

var errSyntax = errors.New("syntax error")

func upTo(option, word string, most int) (int, error) {
	n, err := strconv.Atoi(word)
	if err != nil || n < 0 || n > most {
		return 0, fmt.Errorf("%s takes a number from 0 to %d", option, most)
	}
	return n, nil
}

// order returns the comparison that q asks for. Names decide between equal numbers.
func (k Kind[T]) order(q admin.Query) func(a, b *T) int {
	sign, number := 1, k.sorts[q.Sort]
	if q.Desc {
		sign = -1
	}
	return func(a, b *T) int {
		x, y := k.key(a), k.key(b)
		names := cmp.Or(cmp.Compare(x.Stream, y.Stream), cmp.Compare(x.Name, y.Name))
		if number == nil {
			return sign * names
		}
		return cmp.Or(sign*cmp.Compare(number(a), number(b)), names)
	}
}

// first returns the first Offset + Count rows that keep accepts, and the number of all that it accepts. It holds
// twice as many at most.
func (k Kind[T]) first(tables map[uint32]*Table, q admin.Query, keep func(*T) bool) (rows []*T, total int) {
	compare, n := k.order(q), q.Offset+q.Count
	var beyond *T // a row that has n before it
	for _, t := range tables {
		for row := range k.rows(t) {
			if !keep(row) {
				continue
			}
			if total++; beyond != nil && compare(row, beyond) > 0 {
				continue
			}
			if rows = append(rows, new(*row)); len(rows) > 2*n {
				slices.SortFunc(rows, compare)
				rows, beyond = rows[:n], rows[n]
			}
		}
	}
	slices.SortFunc(rows, compare)
	return rows[:min(n, len(rows))], total
}

// seenWith returns k with concealed rows. Rows are concealed before they are sorted, because their order would tell a hidden number.
func (k Kind[T]) seenWith(visible visibleFunc) Kind[T] {
	if k.conceal == nil {
		return k
	}
	seen := k
	seen.rows = func(t *Table) iter.Seq[*T] {
		return func(yield func(*T) bool) {
			for row := range k.rows(t) {
				k.conceal(row, visible)
				if !yield(row) {
					return
				}
			}
		}
	}
	return seen
}

// Part returns this node's part of a listing, of the keys whose stored names visible accepts.
func (k Kind[T]) Part(ctx context.Context, tables map[uint32]*Table, q admin.Query, visible func(name []byte) bool) (admin.Listing[T], error) {
	return k.PartByType(ctx, tables, q, func(_ string, name []byte) bool { return visible(name) })
}

// PartByType is Part for a user whose rights depend on the type of a key.
func (k Kind[T]) PartByType(ctx context.Context, tables map[uint32]*Table, q admin.Query, visible visibleFunc) (l admin.Listing[T], err error) {
	pattern, name := []byte(q.Match), []byte(nil)
	literal := pattern[:strings.IndexAny(q.Match+"*", `*?[\`)]
	rows, total := k.seenWith(visible).first(tables, q, func(row *T) bool {
		var db database.Number
		if k.db != nil {
			db = k.db(row)
		}
		typ := streamType
		if k.typ != nil {
			typ = k.typ(row)
		}
		name = append(name[:0], k.key(row).Stream...)
		inDB := q.DB == "" || q.DB == strconv.Itoa(int(db))
		if !inDB || ctx.Err() != nil || !visible(typ, db.Key(name)) { // before the pattern, so that the time tells nothing about hidden names
			return false
		}
		if len(name) > maxName { // too long to match, so only the beginning of the pattern is compared
			if bytes.HasPrefix(name, literal) {
				l.LeftOut++
			}
			return false
		}
		return match(pattern, name)
	})
	l.Total, l.AgeMS = total, time.Since(Sum(tables).At).Milliseconds()
	nameBytes := 0
	for _, row := range rows {
		l.Rows = append(l.Rows, *row)
		nameBytes += k.key(row).bytes()
	}
	if nameBytes > maxNameBytes {
		return l, fmt.Errorf("the names up to the last row have more than %d bytes: use MATCH, or a smaller COUNT", maxNameBytes)
	}
	for id, t := range tables {
		l.Shards, l.LeftOut = append(l.Shards, id), l.LeftOut+max(k.leftOut(t), 0)
	}
	return l, ctx.Err()
}

// match is glob.Match, but a pattern of stars also matches the empty name. Otherwise a list of all streams would lack that one.
func match(pattern, name []byte) bool {
	return glob.Match(pattern, name) || len(name) == 0 && len(bytes.Trim(pattern, "*")) == 0
}

// Merge makes a listing from the parts of all nodes. shards are those that should have answered.
func (k Kind[T]) Merge(parts map[string]admin.Listing[T], q admin.Query, shards []uint32) admin.Listing[T] {
	l := admin.Listing[T]{Rows: []T{}, Shards: []uint32{}, Missing: []uint32{}}
	rows, answered := map[GroupKey]*T{}, map[uint32]bool{} // while a leadership moves, two nodes may have the same row
	for _, p := range parts {
		l.Total, l.LeftOut, l.AgeMS = l.Total+p.Total, l.LeftOut+p.LeftOut, max(l.AgeMS, p.AgeMS)
		for i := range p.Rows {
			rows[k.key(&p.Rows[i])] = &p.Rows[i]
		}
		for _, id := range p.Shards {
			answered[id] = true
		}
	}
	sorted := slices.SortedFunc(maps.Values(rows), k.order(q))
	for _, row := range sorted[min(q.Offset, len(sorted)):min(q.Offset+q.Count, len(sorted))] {
		l.Rows = append(l.Rows, *row)
	}
	for _, id := range shards {
		if answered[id] {
			l.Shards = append(l.Shards, id)
		} else {
			l.Missing = append(l.Missing, id)
		}
	}
	return l
}
