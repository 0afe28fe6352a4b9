package collection

import (
	"bytes"
	"fmt"
	"math/bits"

	"millrace/internal/state/keyspace"
	"millrace/resp"
)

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

// generatorFor returns a generator for one command on the set h. In a record, the seed follows from the record and the state.
// A read on a view also counts itself, because otherwise all reads of one millisecond would answer alike.
func generatorFor(tx *keyspace.Tx, h *meta) *splitMix {
	parts := [...]uint64{uint64(tx.NowMS), h.Modified, tx.Drawn, 0}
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

// chooseMembers calls f for n different members of the set h, until f returns false. n is at least 1. If h has
// no more than n, these are all, in the order of SMEMBERS. member is valid during the call only.
func chooseMembers(tx *keyspace.Tx, h *meta, n uint64, random *splitMix, f func(member []byte) bool) (refusal *resp.Value, err error) {
	if n >= h.Length {
		return inOrder(tx, h, func(member, _ []byte) (bool, error) { return f(member), nil })
	}
	window := min(h.Length, max(minSetWindow, setWindowFactor*min(n, keyspace.MaxElements), n))
	choose := func(_ uint64, member, _ []byte) (bool, error) {
		units := len(member) / keyspace.ReadUnit
		if window%passedUnit == 0 {
			units++
		}
		if err := tx.Step(units); err != nil {
			return false, err
		}
		chosen := random.below(window) < n
		window--
		switch {
		case !chosen:
		case !tx.Walk():
			refusal, n = &errWalkInRecord, 0
		case f(member):
			n--
		default:
			n = 0
		}
		return n > 0, nil
	}
	err = eachElement(tx, h, random.next()&keyspace.HashMask, choose)
	if err == nil && n > 0 { // the window goes on at the start
		err = eachElement(tx, h, 0, choose)
	}
	if err == nil && n > 0 {
		err = fmt.Errorf("stream: %q counts %d members, and has fewer", h.Name, h.Length)
	}
	return refusal, err
}

// randomMembers returns the members that chooseMembers finds, as replies. It refuses more than a reply may have.
func randomMembers(tx *keyspace.Tx, h *meta, n uint64, random *splitMix) ([]resp.Value, *resp.Value, error) {
	r := tx.NewArrayReply()
	refusal, err := chooseMembers(tx, h, n, random, func(member []byte) bool { return r.Add(resp.Bulk(bytes.Clone(member))) })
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
