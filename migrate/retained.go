package migrate

import (
	"errors"
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	"millrace/admin"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A stream of the target may have a policy, by XCFGSET or stream-policies, that deletes entries which the source keeps.
// Such a stream never becomes equal, however often it is copied. So it is compared entry by entry, and each entry that
// it lacks must be one that its policy deletes:
//
//	TRIM-MAXLEN, -MAXBYTES, -MAXAGE   an entry before its first one; with TRIM-REFS ACKED, one that no group needs
//	COMPACT                           an entry for whose value a later one exists
//
// The trimmed entries must not be more than the policy has counted. The policy may go on during the comparison.
//
// A source that is Millrace may have TRIM-MAXAGE too, which goes on without writers. Then the target may still have
// entries before the first one of the source.

// errUnexplained ends such a comparison at a difference that no policy explains.
var errUnexplained = errors.New("the policy does not explain the difference")

// retention is the comparison of one such stream.
type retention struct {
	*comparer
	key       string
	compactBy string // the field of COMPACT; empty: none
	acked     bool   // whether the policy has TRIM-REFS ACKED
	ageing    bool   // whether the source has TRIM-MAXAGE

	read    rdb.ID            // all groups have read up to here
	pending map[rdb.ID]bool   // the entries that are pending in a group of the source; only with acked
	newest  map[uint64]rdb.ID // lacking entries, by the hash of their value of compactBy, that no later entry has replaced so far

	trimmed     int64  // lacking entries that only a trim explains
	lastTrimmed rdb.ID // the greatest of them
}

// retains reports whether the stream of the target is that of the source, less the entries that its policy has deleted.
// The caller has found their last IDs and the positions of their groups equal.
func (c *comparer) retains(key string, s settings) (bool, error) {
	r := &retention{
		comparer: c, key: key, compactBy: field(s.policy, "compact"), acked: field(s.policy, "trim-refs") == "ACKED",
		pending: make(map[rdb.ID]bool), newest: make(map[uint64]rdb.ID),
	}
	if c.fromMillrace {
		there, err := readSettings(c.source.pool, key)
		if err != nil {
			return false, err
		}
		r.ageing = field(there.policy, "trim-maxage") != ""
	}
	if s.rules() == "" && !r.ageing {
		return false, nil
	}
	err := r.explain()
	if errors.Is(err, errUnexplained) || vanished(err) {
		return false, nil
	}
	return err == nil, err
}

// explain returns errUnexplained unless the policy explains all differences.
func (r *retention) explain() error {
	if err := r.groups(); err != nil {
		return err
	}
	if err := r.entries(); err != nil {
		return err
	}
	for _, id := range r.newest {
		if err := r.noteTrimmed(id); err != nil {
			return err
		}
	}
	if r.trimmed == 0 {
		return nil
	}
	s, err := readSettings(r.target, r.key) // now that its count has all entries that were found lacking
	if err != nil {
		return err
	}
	before, err := r.target.do("XRANGE", r.key, "-", r.lastTrimmed.String(), "COUNT", "1")
	if err == nil && (r.trimmed > s.number("trimmed") || !r.acked && len(before.Elems) > 0) {
		return errUnexplained
	}
	return err
}

// groups compares the pending entries of all groups.
func (r *retention) groups() error {
	rows, err := r.source.do("XINFO", "GROUPS", r.key)
	for i := 0; err == nil && i < len(rows.Elems); i++ {
		if id := idOf(admin.Field(rows.Elems[i], "last-delivered-id")); i == 0 || id.Compare(r.read) < 0 {
			r.read = id
		}
		err = r.group(field(rows.Elems[i], "name"))
	}
	return err
}

// group compares the pending entries of a group. The target may lack those whose entry it has deleted, unless the policy waits for them.
func (r *retention) group(name string) error {
	hash := func(row []resp.Value) uint64 {
		if r.depth == exact {
			return hashReplies(0, []resp.Value{row[1], row[3]})
		}
		return hashReplies(0, row[1:2])
	}
	lacking := make(map[rdb.ID]uint64)
	err := r.source.walkPending(r.key, name, func(row []resp.Value) {
		lacking[idOf(row[0])] = hash(row)
		if r.acked {
			r.pending[idOf(row[0])] = true
		}
	})
	if err != nil {
		return err
	}
	start, err := r.start()
	if err != nil {
		return err
	}
	same := true
	err = r.target.walkPending(r.key, name, func(row []resp.Value) {
		same = same && (lacking[idOf(row[0])] == hash(row) || idOf(row[0]).Compare(start) < 0)
		delete(lacking, idOf(row[0]))
	})
	switch {
	case err != nil || same && len(lacking) == 0:
		return err
	case !same || r.acked:
		return errUnexplained
	}
	last := rdb.ID{}
	for id := range lacking {
		if id.Compare(last) > 0 {
			last = id
		}
	}
	return r.target.walkEntries(r.key, last.String(), func(rows []resp.Value) error {
		if slices.ContainsFunc(rows, func(row resp.Value) bool { return lacking[idOf(row.Elems[0])] != 0 }) {
			return errUnexplained
		}
		return nil
	})
}

// start returns the ID before which the source may have deleted entries by their age.
func (r *retention) start() (rdb.ID, error) {
	if !r.ageing {
		return rdb.ID{}, nil
	}
	about, err := r.source.do("XINFO", "STREAM", r.key)
	if admin.Field(about, "length").Int > 0 {
		return idOf(admin.Field(about, "recorded-first-entry-id")), err
	}
	next, _ := idAfter(idOf(admin.Field(about, "last-generated-id")))
	return next, err
}

// entries compares each page of the source with the same range of the target.
func (r *retention) entries() error {
	from, more := rdb.ID{}, true
	err := r.source.walkEntries(r.key, "+", func(rows []resp.Value) error {
		if r.ageing && from == (rdb.ID{}) {
			from = idOf(rows[0].Elems[0])
		}
		last := idOf(rows[len(rows)-1].Elems[0])
		page, err := r.target.do("XRANGE", r.key, from.String(), last.String(), "COUNT", strconv.Itoa(len(rows)+1))
		if err != nil {
			return err
		}
		from, more = idAfter(last)
		return r.page(rows, page.Elems)
	})
	if err != nil || !more || r.ageing && from == (rdb.ID{}) {
		return err
	}
	rest, err := r.target.do("XRANGE", r.key, from.String(), "+", "COUNT", "1")
	if len(rest.Elems) > 0 {
		return errUnexplained
	}
	return err
}

// page compares the rows of XRANGE that the source and the target have in one range.
func (r *retention) page(there, here []resp.Value) error {
	for i, row := range there {
		value, compacted := r.valueOf(row)
		if compacted {
			delete(r.newest, value)
		}
		switch id := idOf(row.Elems[0]); {
		case len(here) > 0 && hashReplies(0, here[:1]) == hashReplies(0, there[i:i+1]):
			here = here[1:]
		case compacted:
			r.newest[value] = id
		default:
			if err := r.noteTrimmed(id); err != nil {
				return err
			}
		}
	}
	if len(here) > 0 { // the source lacks an entry, or has other fields in it
		return errUnexplained
	}
	return nil
}

// valueOf returns a hash of the value by which an entry is compacted, if it has one.
func (r *retention) valueOf(row resp.Value) (hash uint64, ok bool) {
	if r.compactBy == "" {
		return 0, false
	}
	v := admin.Field(row.Elems[1], r.compactBy)
	return xxh3.Hash(v.Str), !v.IsNull()
}

// noteTrimmed notes an entry that the target lacks, and that no later one has replaced.
func (r *retention) noteTrimmed(id rdb.ID) error {
	if r.acked && (r.pending[id] || id.Compare(r.read) > 0) {
		return errUnexplained
	}
	if r.trimmed++; id.Compare(r.lastTrimmed) > 0 {
		r.lastTrimmed = id
	}
	return nil
}
