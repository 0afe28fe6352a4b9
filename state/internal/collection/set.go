package collection

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

// A set is stored as a hash whose fields have no values (format.go).
//
// Clients can see in which of three forms Redis keeps a set, so the metadata tracks that too. An intset has
// only integers, in rising order. The first other member turns it into a listpack, which appends all further
// members. A larger set is a hash table, without an order. So SADD s 2 1 x 0 gives 1 2 x 0.
// The rules are those of setTypeAddAux in redis src/t_set.c.

// SADD key member [member …]: adds members to the set at key, which is created if there is none. It answers
// how many are new.
var sadd = keyspace.Command{
	Name: "sadd", Arity: -3, Flags: command.Write | command.DenyOOM | command.Fast, Level: level.Sets,
	Usage:      "key member...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW insert"},
	Categories: []string{"write", "set", "fast"},
	Since:      "1.0.0", Group: "set",
	Summary:    "Adds members to a set, and answers how many are new.",
	Complexity: "O(N) for N members.",
	History:    []string{"2.4.0 Takes any number of members."},
	CheckAt:    checkSetMembers,
	Work:       keyspace.ElementsWork,
	Run:        runSAdd,
}

func runSAdd(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	m, refusal, err := lookupNamed(tx, argv, keyspace.TypeSet)
	if err != nil || refusal != nil {
		return keyspace.Refused(refusal, err)
	}
	defer m.endLookahead()
	members, created := argv[2:], m == nil
	if created {
		m, err = create(tx, argv[1], keyspace.TypeSet)
		if err != nil {
			return resp.Value{}, err
		}
	}
	most := m.mostCompact()
	if _, isInteger := command.ParseInt(members[0]); created && !isInteger {
		most = compactMembers
	}
	if uint64(len(members)) > most && !m.large { // Redis decides so before it knows which of them are new
		m.large = true
		tx.MarkDirty(&m.Key)
	}
	before := m.Length
	for _, member := range members {
		there, err := contains(tx, m, member)
		if err == nil && !there {
			err = addToSet(tx, m, member)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	if m.Length > before && !created {
		tx.Modify(&m.Key)
	}
	return resp.Int(int64(m.Length - before)), nil
}

// SREM key member [member …]: removes members from the set at key, and answers how many there were. An
// empty set is removed.
var srem = keyspace.Command{
	Name: "srem", Arity: -3, Flags: command.Write | command.Fast, Level: level.Sets,
	Usage:      "key member...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RW delete"},
	Categories: []string{"write", "set", "fast"},
	Since:      "1.0.0", Group: "set",
	Summary:    "Removes members from a set, and answers how many were there.",
	Complexity: "O(N) for N members.",
	History:    []string{"2.4.0 Takes any number of members."},
	CheckAt:    checkSetMembers,
	Work:       keyspace.ElementsWork,
	Run:        runSRem,
}

func runSRem(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	return removeNamed(tx, argv, keyspace.TypeSet, func(m *meta, member []byte) (bool, error) {
		ok, err := contains(tx, m, member)
		if err != nil || !ok {
			return false, err
		}
		return true, dropElement(tx, m, "member", member)
	})
}

// SCARD key: the number of members of the set at key, 0 if there is none.
var scard = keyspace.Command{
	Name: "scard", Arity: 2, Flags: command.ReadOnly | command.Fast, Level: level.Sets,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "set", "fast"},
	Since:      "1.0.0", Group: "set",
	Summary:    "Counts the members of a set.",
	Complexity: "O(1)",
	Run: func(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
		return elementCount(tx, argv[1], keyspace.TypeSet)
	},
}

// SISMEMBER key member: whether the set at key has a member.
var sismember = keyspace.Command{
	Name: "sismember", Arity: 3, Flags: command.ReadOnly | command.Fast, Level: level.Sets,
	Usage:      "key member",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO"},
	Categories: []string{"read", "set", "fast"},
	Since:      "1.0.0", Group: "set",
	Summary:    "Tells whether a set has a member.",
	Complexity: "O(1)",
	Run:        aboutOne(keyspace.TypeSet, answerContains),
}

// answerContains answers 1 if the set or hash m has an element, and otherwise 0. m may be nil.
func answerContains(tx *keyspace.Tx, m *meta, member []byte) (resp.Value, error) {
	there, err := contains(tx, m, member)
	if err != nil || !there {
		return resp.Int(0), err
	}
	return resp.Int(1), nil
}

// SMISMEMBER key member [member …]: the reply of SISMEMBER for each member.
var smismember = keyspace.Command{
	Name: "smismember", Arity: -3, Flags: command.ReadOnly | command.Fast, Level: level.Sets,
	Usage:      "key member...",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "set", "fast"},
	Since:      "6.2.0", Group: "set",
	Summary:    "Tells for each of several members whether a set has it.",
	Complexity: "O(N) for N members.",
	CheckAt:    checkSetMembers,
	Run:        aboutEach(keyspace.TypeSet, answerContains),
}

// SMEMBERS key: all members of the set at key. A small set has them in Redis's order; see sortSet.
var smembers = keyspace.Command{
	Name: "smembers", Arity: 2, Flags: command.ReadOnly, Level: level.Sets,
	Usage:      "key",
	Keys:       command.Keys{First: 1, Last: 1, Step: 1, Access: "RO access"},
	Categories: []string{"read", "set", "slow"},
	Since:      "1.0.0", Group: "set",
	Summary:    "Lists every member of a set.",
	Complexity: "O(N) for N members. Recently removed members add to the time.",
	Tips:       []string{"nondeterministic_output_order"},
	Run:        runSMembers,
}

func runSMembers(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	m, refusal, err := lookup(tx, argv[1], keyspace.TypeSet)
	r := tx.NewArrayReply()
	if m != nil {
		refusal, err = inOrder(tx, m, func(member, _ []byte) (bool, error) { return r.Add(resp.Bulk(bytes.Clone(member))), nil })
	}
	switch {
	case err != nil || refusal != nil:
		return keyspace.Refused(refusal, err)
	case !r.Fits():
		return keyspace.Refused(tx.TooLarge(&keyspace.ErrReplyTooLarge))
	}
	return resp.Set(r.Out...), nil
}

// compactIntegers is the greatest size of an intset. It is Redis's default.
const compactIntegers = 512

var errSetMemberTooLong = resp.Err(fmt.Sprintf("ERR a member of a set has at most %d bytes", maxInlineBytes))

// isIntset reports whether Redis would keep the value of m as an intset.
func (m *meta) isIntset() bool {
	return m.Type == keyspace.TypeSet && !m.large && m.integers == m.added
}

// mostCompact returns the greatest size of the set m in its present form.
func (m *meta) mostCompact() uint64 {
	if m.isIntset() {
		return compactIntegers
	}
	return compactMembers
}

// checkSetMembers is checkNames for a command on a set.
func checkSetMembers(featureLevel uint8, argv [][]byte) *resp.Value {
	return ofSet(checkNames(featureLevel, argv))
}

// ofSet returns a refusal, which may be nil, in the words for a set.
func ofSet(refusal *resp.Value) *resp.Value {
	if refusal == &errElementTooLong {
		return &errSetMemberTooLong
	}
	return refusal
}

// contains reports whether the set or hash m has an element. m may be nil.
func contains(tx *keyspace.Tx, m *meta, member []byte) (bool, error) {
	if m == nil || m.Length == 0 {
		return false, nil
	}
	_, ok, err := fieldValue(tx, m, member)
	return ok, err
}

// addToSet adds a member that the set m lacks.
func addToSet(tx *keyspace.Tx, m *meta, member []byte) error {
	if _, isInteger := command.ParseInt(member); isInteger && m.isIntset() {
		m.integers++
	}
	m.added++
	m.Length++
	if len(member) > compactBytes || m.Length > m.mostCompact() {
		m.large = true
	}
	if err := writeField(tx, m, member, m.added, nil, true); err != nil {
		return fmt.Errorf("put the member %.64q of %q: %w", member, m.Name, err)
	}
	return nil
}

// sortSet puts all members of the small set m into Redis's order.
func sortSet(m *meta, all []element) error {
	if err := sortFields(all); err != nil {
		return err
	}
	n := 0
	for ; n < len(all); n++ {
		if seq, _, _ := decodeField(all[n].record); seq > m.integers { // sortFields has checked the record
			break
		}
	}
	slices.SortFunc(all[:n], func(a, b element) int {
		x, _ := command.ParseInt(a.name)
		y, _ := command.ParseInt(b.name)
		return cmp.Compare(x, y)
	})
	return nil
}
