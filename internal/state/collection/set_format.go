package collection

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/state/keyspace"
	"millrace/resp"
	"millrace/stream/rdb"
)

// A set is stored as a hash whose fields have no values (hash_format.go).
//
// Clients can see in which of three forms Redis keeps a set, so the head tracks that too. An intset has
// only integers, in rising order. The first other member turns it into a listpack, which appends all further
// members. A larger set is a hash table, without an order. So SADD s 2 1 x 0 gives 1 2 x 0.
// The rules are those of setTypeAddAux in redis src/t_set.c.

// compactIntegers is the greatest size of an intset. It is Redis's default.
const compactIntegers = 512

var errSetMemberTooLong = resp.Err(fmt.Sprintf("ERR a member of a set has at most %d bytes", maxElementBytes))

// isIntset reports whether Redis would keep the value of h as an intset.
func (h *meta) isIntset() bool {
	return h.Type == keyspace.TypeSet && !h.Elements.Large && h.Elements.Integers == h.added
}

// mostCompact returns the greatest size of the set h in its present form.
func (h *meta) mostCompact() uint64 {
	if h.isIntset() {
		return compactIntegers
	}
	return compactMembers
}

// checkSetMembers is checkNames for a command on a set.
func checkSetMembers(argv [][]byte) *resp.Value {
	refusal := checkNames(argv)
	if refusal == &errElementTooLong {
		return &errSetMemberTooLong
	}
	return refusal
}

// inSet reports whether the set h has a member. h may be nil.
func inSet(tx *keyspace.Tx, h *meta, member []byte) (bool, error) {
	if h == nil || h.Length == 0 {
		return false, nil
	}
	_, ok, err := fieldValue(tx, h, member)
	return ok, err
}

// addToSet adds a member that the set h lacks.
func addToSet(tx *keyspace.Tx, h *meta, member []byte) error {
	if _, isInteger := command.ParseInt(member); isInteger && h.isIntset() {
		h.Elements.Integers++
	}
	h.added++
	h.Length++
	if len(member) > compactBytes || h.Length > h.mostCompact() {
		h.Elements.Large = true
	}
	tx.ValueBuf = appendField(tx.ValueBuf[:0], h.added, nil)
	if err := putElement(tx, h, member, tx.ValueBuf); err != nil {
		return fmt.Errorf("put the member %q of %q: %w", member, h.Name, err)
	}
	return nil
}

// dropFromSet removes a member that the set h has. The command ends with shrunk.
func dropFromSet(tx *keyspace.Tx, h *meta, member []byte) error {
	h.Length--
	if err := deleteElement(tx, h, member); err != nil {
		return fmt.Errorf("delete the member %q of %q: %w", member, h.Name, err)
	}
	return nil
}

// shrunk counts a modification of the set h, and removes the set if it is empty.
func shrunk(tx *keyspace.Tx, h *meta) error {
	tx.Modify(&h.Key)
	if h.Length == 0 {
		return tx.Remove(&h.Key)
	}
	return nil
}

// sortSet puts all members of the small set h into Redis's order.
func sortSet(h *meta, all []element) error {
	if err := sortFields(all); err != nil {
		return err
	}
	n := 0
	for ; n < len(all); n++ {
		if seq, _, _ := decodeField(all[n].record); seq > h.Elements.Integers { // sortFields has checked the record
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

// dumpSet returns the payload of the set h. The error is rdb.ErrTooLarge if it exceeds the budget.
func dumpSet(tx *keyspace.Tx, h *meta, budget rdb.Budget) (payload []byte, refusal *resp.Value, err error) {
	var members [][]byte
	refusal, err = inOrder(tx, h, func(member, _ []byte) (bool, error) {
		members = append(members, bytes.Clone(member))
		return true, budget.Element(member, 0)
	})
	if err != nil || refusal != nil {
		return nil, refusal, err
	}
	return rdb.EncodeSet(members, h.isIntset()), nil, nil
}

// restoreSet is restoreHash for a set.
func restoreSet(tx *keyspace.Tx, name []byte, v *rdb.Value, expireAtMS int64) error {
	h, err := create(tx, name, keyspace.TypeSet)
	if err != nil {
		return err
	}
	for _, member := range v.Set { // no two are equal
		if err := addToSet(tx, h, member); err != nil {
			return err
		}
	}
	return tx.SetDeadline(&h.Key, expireAtMS)
}

// lookUpMembers returns the set at argv[1], or nil if there is none, and reads the members in argv[2:] ahead.
// Unless it refuses or fails, the caller must call endLookahead.
func lookUpMembers(tx *keyspace.Tx, argv [][]byte) (h *meta, refusal *resp.Value, err error) {
	if refusal = checkSetMembers(argv); refusal != nil {
		return nil, refusal, nil
	}
	h, refusal, err = lookup(tx, argv[1], keyspace.TypeSet)
	if err == nil && refusal == nil {
		refusal, err = lookAhead(tx, h, argv[2:], 1)
	}
	return h, refusal, err
}
