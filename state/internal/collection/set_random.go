package collection

import (
	"bytes"
	"fmt"
	"math"
	"math/bits"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// SPOP key [count]: removes a random member from the set at key, or so many, and answers them.
var spop = keyspace.Command{
	Name: "spop", Arity: -2, Flags: command.Write | command.Fast, Level: level.Sets,
	Usage:      "key [count:int]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW access delete"},
	Categories: []string{"write", "set", "fast"},
	Since:      "1.0.0", Group: "set",
	Summary:    "Takes members out of a set by chance, and answers them.",
	Complexity: "O(N) for N members that are removed. Members that were removed shortly before add to the time.",
	History:    []string{"3.2.0 `count` is new."},
	Tips:       []string{"nondeterministic_output"},
	Check:      checkPopCount,
	Work:       keyspace.PopWork,
	Run:        runSPop,
}

func runSPop(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	count, refusal := keyspace.ParsePopCount(argv)
	if refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil && count < 0:
		return resp.Null(), nil
	case m == nil || count == 0:
		return resp.Set(), nil
	}
	var popped []resp.Value
	size := 0
	_, mostBytes := popBounds(tx)
	defer widenWalk(tx)()
	refusal, err = chooseMembers(tx, m, uint64(max(count, 1)), generatorFor(tx, m), func(member []byte) bool {
		popped, size = append(popped, resp.Bulk(bytes.Clone(member))), size+len(member)
		return size <= mostBytes
	})
	switch {
	case size > mostBytes:
		refusal = largeRemoval(tx, m, mostBytes)
	case refusal != nil:
		refusal = tx.Reworded(manyPopped(tx, "SPOP", m), refusal)
	}
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	for _, member := range popped {
		if err := dropElement(tx, m, "member", member.Str); err != nil {
			return resp.Value{}, err
		}
		if tx.Exhausted() {
			return resp.Value{}, keyspace.ErrOverspent
		}
	}
	if count < 0 {
		return popped[0], removed(tx, m)
	}
	return resp.Set(popped...), removed(tx, m)
}

// SRANDMEMBER key [count]: a random member of the set at key, or up to count different ones. A negative count asks
// for exactly so many, each chosen anew.
var srandmember = keyspace.Command{
	Name: "srandmember", Arity: -2, Flags: command.ReadOnly, Level: level.Sets,
	Usage:      "key [count:int]",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "set", "slow"},
	Since:      "1.0.0", Group: "set",
	Summary:    "Answers random members of a set.",
	Complexity: "O(N) for N members that are answered.",
	History:    []string{"2.6.0 `count` is new."},
	Tips:       []string{"nondeterministic_output"},
	Check: func(argv [][]byte) *resp.Value {
		_, refusal := parseRandomCount(argv)
		return refusal
	},
	Run: runSRandMember,
}

var errRandomCount = resp.Err("ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")

// parseRandomCount returns the count, which is 1 if none is given.
func parseRandomCount(argv [][]byte) (count int64, refusal *resp.Value) {
	switch {
	case len(argv) == 2:
		return 1, nil
	case len(argv) > 3:
		return 0, &command.ErrSyntax
	}
	count, ok := command.ParseInt(argv[2])
	switch {
	case !ok:
		return 0, &command.ErrNotInteger
	case count == math.MinInt64:
		return 0, &errRandomCount
	}
	return count, nil
}

func runSRandMember(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	count, refusal := parseRandomCount(argv)
	if refusal != nil {
		return *refusal, nil
	}
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case m == nil && len(argv) == 2:
		return resp.Null(), nil
	case m == nil || count == 0:
		return resp.Array(), nil
	case count < 0:
		return drawMembers(tx, m, -count)
	}
	members, refusal, err := randomMembers(tx, m, uint64(count), generatorFor(tx, m))
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case len(argv) == 2:
		return members[0], nil
	}
	return resp.Array(members...), nil
}

// drawMembers answers n members of the set m, which may repeat. It first decides which draws repeat an earlier one, so
// that it reads only the members that it answers.
func drawMembers(tx *keyspace.Tx, m *meta, n int64) (resp.Value, error) {
	r, random := tx.NewArrayReply(), generatorFor(tx, m)
	if n > int64(r.Most/keyspace.ValueBytes) {
		return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
	}
	draws, different := make([]uint64, n), uint64(0)
	for i := range draws {
		if draws[i] = random.below(m.Length); draws[i] >= different {
			draws[i] = different
			different++
		}
	}
	members, refusal, err := randomMembers(tx, m, different, random)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	random.shuffle(members)
	for _, i := range draws {
		if !r.Add(members[i]) {
			return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
		}
	}
	return resp.Array(r.Out...), nil
}

// SPOP and SRANDMEMBER choose among a window of members that follow a random place in the order of hashes. A window of
// one would prefer a member after a wide gap. In a set no larger than the window, all members have the same
// chance. In a larger one, a member's chance follows the mean of the gaps before it, and is typically off by a sixth.
//
// The generator, its seed and the window are part of the log format, because every replica must pop the same members.
const (
	minSetWindow = 32
	// setWindowFactor is the size of the window for each member that is wanted, so that neighbours seldom come together.
	setWindowFactor = 4
	// passedUnit is how many members of a window cost a unit.
	passedUnit = 4
)

// splitMix is the state of the generator SplitMix64 by Steele, Lea and Flood.
type splitMix uint64

func (s *splitMix) next() uint64 {
	*s += 0x9e3779b97f4a7c15
	z := uint64(*s)
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// below returns a number from 0 to n-1.
func (s *splitMix) below(n uint64) uint64 {
	hi, _ := bits.Mul64(s.next(), n)
	return hi
}

// generatorFor returns a generator for one command on the set m. In a record, the seed follows from the record and the state.
// A read on a view also counts itself, because otherwise all reads of one millisecond would answer alike.
func generatorFor(tx *keyspace.Tx, m *meta) *splitMix {
	parts := [...]uint64{uint64(tx.NowMS), m.Modified, tx.Drawn, 0}
	tx.Drawn++
	if tx.Draws != nil {
		parts[3] = tx.Draws.Add(1)
	}
	s := new(splitMix)
	for _, part := range parts {
		*s = splitMix(s.next() ^ part)
	}
	return s
}

// chooseMembers calls f for n different members of the set m, until f returns false. n is at least 1. If m has
// no more than n, these are all, in the order of SMEMBERS. member is valid during the call only.
func chooseMembers(tx *keyspace.Tx, m *meta, n uint64, random *splitMix, f func(member []byte) bool) (refusal *resp.Value, err error) {
	if n >= m.Length {
		return inOrder(tx, m, func(member, _ []byte) (bool, error) { return f(member), nil })
	}
	window := min(m.Length, max(minSetWindow, setWindowFactor*min(n, keyspace.MaxElements), n))
	choose := func(_ uint64, stored storedName, _ []byte) (bool, error) {
		units := len(stored.inline) / keyspace.ReadUnit
		if window%passedUnit == 0 {
			units++
		}
		if err := tx.Step(units); err != nil {
			return false, err
		}
		chosen := random.below(window) < n
		window--
		if !chosen {
			return true, nil
		}
		if !tx.Walk() {
			refusal, n = longWalk(tx, m), 0
			return false, nil
		}
		member, err := stored.load(tx, m)
		if n--; err != nil || !f(member) {
			n = 0
		}
		return n > 0, err
	}
	err = eachElement(tx, m, random.next()&keyspace.HashMask, choose)
	if err == nil && n > 0 { // the window goes on at the start
		err = eachElement(tx, m, 0, choose)
	}
	if err == nil && n > 0 {
		err = fmt.Errorf("stream: %q counts %d members, and has fewer", m.Name, m.Length)
	}
	return refusal, err
}

// randomMembers returns the members that chooseMembers finds, as replies. It refuses more than a reply may have.
func randomMembers(tx *keyspace.Tx, m *meta, n uint64, random *splitMix) ([]resp.Value, *resp.Value, error) {
	r := tx.NewArrayReply()
	refusal, err := chooseMembers(tx, m, n, random, func(member []byte) bool { return r.Add(resp.Bulk(bytes.Clone(member))) })
	if err == nil && refusal == nil && !r.Fits() {
		refusal, err = tx.TooLarge(&keyspace.ErrReplyTooLarge)
	}
	return r.Out, refusal, err
}

// shuffle puts values into a random order.
func (s *splitMix) shuffle(values []resp.Value) {
	for i := len(values) - 1; i > 0; i-- {
		j := s.below(uint64(i + 1))
		values[i], values[j] = values[j], values[i]
	}
}
