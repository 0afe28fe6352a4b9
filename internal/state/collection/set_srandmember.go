package collection

import (
	"math"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// SRANDMEMBER key [count]: a random member of the set at key, or up to count different ones. A negative count asks
// for exactly so many, each chosen anew.
var srandmember = keyspace.Command{
	Command: command.Command{
		Name: "srandmember", Arity: -2, Flags: command.ReadOnly, Level: level.Three,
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
	h, refusal, err := lookup(tx, argv[1], keyspace.TypeSet)
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case h == nil && len(argv) == 2:
		return resp.Null(), nil
	case h == nil || count == 0:
		return resp.Array(), nil
	case count < 0:
		return drawMembers(tx, h, -count)
	}
	members, refusal, err := randomMembers(tx, h, uint64(count), generatorFor(tx, h))
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case len(argv) == 2:
		return members[0], nil
	}
	return resp.Array(members...), nil
}

// drawMembers answers n members of the set h, which may repeat. It first decides which draws repeat an earlier one, so
// that it reads only the members that it answers.
func drawMembers(tx *keyspace.Tx, h *meta, n int64) (resp.Value, error) {
	r, random := tx.NewArrayReply(), generatorFor(tx, h)
	if n > int64(r.Most/keyspace.ValueBytes) {
		return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
	}
	draws, different := make([]uint64, n), uint64(0)
	for i := range draws {
		if draws[i] = random.below(h.Length); draws[i] >= different {
			draws[i] = different
			different++
		}
	}
	members, refusal, err := randomMembers(tx, h, different, random)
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
