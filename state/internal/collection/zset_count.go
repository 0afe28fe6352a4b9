package collection

import (
	"cmp"
	"encoding/binary"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// ZCOUNT key min max: the number of members of the sorted set at key with scores from min to max.
var zcount = keyspace.Command{
	Name: "zcount", Arity: 4, Flags: command.ReadOnly | command.Fast,
	Usage:      "key min:double max:double",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "sortedset", "fast"},
	Since:      "2.0.0", Group: "sorted-set",
	Summary:    "Counts the members of a sorted set in a range of scores.",
	Complexity: "O(M) for M members in the range. O(K) if the K members outside it are at most M/8 and at most 16,384. O(1) for a range that a script has counted lately.",
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseScoreRange(argv[2], argv[3])
		return refusal
	},
	Run: runZCount,
}

func runZCount(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	r, refusal := parseScoreRange(argv[2], argv[3])
	if refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeZSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil:
		return resp.Int(0), nil
	case r.all(m):
		return resp.Int(int64(m.Length)), nil
	}
	n, refusal, err := countScores(tx, m, binary.BigEndian.Uint64(r.lo), binary.BigEndian.Uint64(r.hi))
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	return resp.Int(int64(n)), nil
}

// countScores counts the members with sortable scores in [lo, hi). It walks only over those outside of the best counted range.
// A rate limiter's range leaves out few members. So each time that the walk has doubled, it probes whether the others are few.
func countScores(tx *keyspace.Tx, m *meta, lo, hi uint64) (n uint64, refusal *resp.Value, err error) {
	known, walked := m.counted.largestWithin(lo, hi), uint64(0)
	var outside uint64
	var outsideKnown bool
	var probeRefusal *resp.Value
	visit := func(float64, storedName) (_ bool, err error) {
		walked++
		if isProbePoint(walked) && tx.Level >= level.CountsFromOutside {
			outside, outsideKnown, probeRefusal, err = countOutside(tx, m, sortableRange(lo, hi), int64(walked/probeShare))
		}
		return !outsideKnown && probeRefusal == nil, err
	}
	for _, rest := range [...][2]uint64{{lo, known.lo}, {known.hi, hi}} {
		if rest[0] >= rest[1] || outsideKnown {
			continue
		}
		refusal, err = eachPlace(tx, m, sortableRange(rest[0], rest[1]), false, visit)
		refusal = cmp.Or(refusal, probeRefusal)
		if err != nil || refusal != nil {
			return 0, refusal, err
		}
	}
	n = known.members + walked
	if outsideKnown {
		n = m.Length - outside
	}
	mayStore := tx.InScript && tx.Metered() && tx.Level >= level.CountedRanges
	if mayStore && walked >= worthCounting {
		m.counted.keep(countedRange{lo, hi, n})
		tx.QueueFlush(&m.Key) // no client can see this change, so WATCH must not either
	}
	return n, nil, nil
}

func sortableRange(lo, hi uint64) scoreRange {
	return scoreRange{binary.BigEndian.AppendUint64(nil, lo), binary.BigEndian.AppendUint64(nil, hi)}
}

// A probe may take a quarter of the steps of the walk so far. Probes end early, so that they bring no long walk beyond its budget.
const (
	probeShare = 4
	firstProbe = 16
	lastProbe  = 1 << 16
)

func isProbePoint(walked uint64) bool {
	isPowerOfTwo := walked&(walked-1) == 0
	return isPowerOfTwo && firstProbe <= walked && walked <= lastProbe
}

// countOutside counts the members of m below and above a range. done is false if they are more than most.
func countOutside(tx *keyspace.Tx, m *meta, r scoreRange, most int64) (n uint64, done bool, refusal *resp.Value, err error) {
	below, done, refusal, err := countUpTo(tx, m, scoreRange{hi: r.lo}, most)
	if !done || refusal != nil || err != nil {
		return 0, false, refusal, err
	}
	above, done, refusal, err := countUpTo(tx, m, scoreRange{lo: r.hi}, most-below)
	return uint64(below + above), done, refusal, err
}

const (
	// worthCounting is the length of a walk from which its result is kept.
	worthCounting = 32
	// maxCountedRanges bounds the counted ranges of a sorted set. One more replaces the oldest.
	maxCountedRanges = 32
)

// countedRange is the number of members whose sortable scores are in [lo, hi). A stored one has at least one member.
type countedRange struct{ lo, hi, members uint64 }

func (r countedRange) contains(score float64) bool {
	n := sortable(score)
	return r.lo <= n && n < r.hi
}

// countedRanges are the ranges of a sorted set that scripts have counted, the oldest first. Bull asks for "ZCOUNT priority 0 5"
// whenever it adds a job of priority 5, so only the first of those jobs needs a walk. The ranges are replicated state and no
// cache, because they lower the units of a ZCOUNT.
type countedRanges []countedRange

// largestWithin returns the range within [lo, hi) that has the most members, or an empty one at lo.
func (c *countedRanges) largestWithin(lo, hi uint64) countedRange {
	best := countedRange{lo: lo, hi: lo}
	for _, r := range *c {
		if lo <= r.lo && r.hi <= hi && r.members > best.members {
			best = r
		}
	}
	return best
}

func (c *countedRanges) keep(r countedRange) {
	if len(*c) == maxCountedRanges {
		*c = slices.Delete(*c, 0, 1)
	}
	*c = append(*c, r)
}

// add counts a member that has got a score.
func (c *countedRanges) add(score float64) {
	for i, r := range *c {
		if r.contains(score) {
			(*c)[i].members++
		}
	}
}

// remove counts a member off, and drops the ranges that become empty.
func (c *countedRanges) remove(score float64) {
	for i, r := range *c {
		if r.contains(score) {
			(*c)[i].members--
		}
	}
	*c = slices.DeleteFunc(*c, func(r countedRange) bool { return r.members == 0 })
}
