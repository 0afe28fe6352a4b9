package pop

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/resp"
)

const (
	// LeaseSetting is the parameter that says how many seconds a lease lasts. Zero turns leases off.
	LeaseSetting = "pop-lease"
	// MaxLeaseSeconds is the greatest value of that parameter.
	MaxLeaseSeconds = 24 * 60 * 60

	// MaxConfirmations is the greatest number of confirmations in one _CONFIRM.
	MaxConfirmations = 1024

	// One _RETURN ends after so many leases, so many elements, or so many bytes of elements and keys. A lease returns as a whole.
	returnMaxLeases   = 256
	returnMaxElements = 1024
	returnMaxBytes    = 1 << 20
)

// ErrLeaseLevel is the refusal of a change of LeaseSetting below feature level 3.
var ErrLeaseLevel = *keyspace.SettingRefusal(LeaseSetting, "it needs feature level 3: see millrace cluster upgrade")

// A LeaseID names one blocking pop of one client. The router draws it at random, and keeps it when it repeats the call.
type LeaseID [16]byte

// _POP lease-id command: runs a blocking pop, such as BLPOP a b 0, under a lease. If the ID has a lease
// already, _POP takes nothing and answers the elements of that lease. The reply is one of these:
//
//	[confirmation, reply]  the argument of _CONFIRM, which is empty if there is no lease, and the client's reply
//	null                   no source has an element, so the call may wait
//	WRONGTYPE              the same, but a source holds another type; see state.Blocked.Ignores
var popCmd = keyspace.Command{
	Name: "_pop", Arity: -5, Flags: command.Write | command.Blocking | command.Internal, Group: "list", Level: level.BlockingPops,
	Keys:    command.Keys{Find: findKeys, Access: "RW access delete"},
	Summary: "Runs a blocking pop, and keeps its element until the reply is confirmed.",
	Work:    manyWork,
	Run:     runPop,
}

func runPop(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	p, refusal := Parse(argv[wrapperArgs:])
	switch {
	case refusal != nil:
		return *refusal, nil
	case len(argv[1]) != len(LeaseID{}):
		return command.ErrSyntax, nil
	case p.count > 0 && tx.Level < level.MultiPops: // an earlier level cannot store the lease
		return keyspace.ErrEarly, nil
	}
	l, found, err := loadLease(tx, p.Sources[0], LeaseID(argv[1]))
	switch {
	case err != nil:
		return resp.Value{}, err
	case found:
		tx.CountJob(keyspace.PopRepeated)
		return resp.Array(resp.Bulk(l.confirmation()), l.reply(tx.DB)), nil
	}
	k, mistyped, err := firstSource(tx, &p)
	switch {
	case err != nil:
		return resp.Value{}, err
	case k == nil && mistyped:
		return keyspace.ErrWrongType, nil
	case k == nil:
		return resp.NullArray(), nil
	case mistyped:
		return withoutLease(keyspace.ErrWrongType), nil
	}
	switch l.popped, refusal, err = takeFrom(tx, k, &p); {
	case err != nil:
		return resp.Value{}, err
	case refusal != nil:
		return withoutLease(*refusal), nil
	case tx.Settings().PopLeaseSeconds == 0:
		return withoutLease(l.reply(tx.DB)), nil
	}
	err = grant(tx, &l)
	return resp.Array(resp.Bulk(l.confirmation()), l.reply(tx.DB)), err
}

func withoutLease(reply resp.Value) resp.Value { return resp.Array(resp.BulkString(""), reply) }

// wrapperArgs is the number of arguments of _POP before the client's command.
const wrapperArgs = 2

// Wrap returns the _POP for a blocking pop of a client.
func Wrap(t LeaseID, argv [][]byte) [][]byte {
	return slices.Concat([][]byte{[]byte("_POP"), t[:]}, argv)
}

// Unwrap takes an encoded reply of _POP apart. confirmation is empty if there is nothing to confirm.
func Unwrap(encoded []byte) (reply []byte, confirmation Confirmation) {
	pair, ok := bytes.CutPrefix(encoded, []byte("*2\r\n"))
	if !ok {
		return encoded, nil
	}
	v, n, err := resp.ParseValue(pair)
	if err != nil {
		return encoded, nil
	}
	return pair[n:], bytes.Clone(v.Str) // a confirmation must not keep a large reply in memory
}

// Sources returns the number of keys from which a command of this package may pop.
func Sources(c *keyspace.Command, argv [][]byte) int {
	if c == &popCmd {
		argv = argv[wrapperArgs:]
	}
	p, _ := Parse(argv)
	return len(p.Sources)
}

func findKeys(argv [][]byte) []int {
	p, refusal := Parse(argv[wrapperArgs:])
	if refusal != nil {
		return nil
	}
	keys := make([]int, len(p.Sources), len(p.Sources)+1)
	if p.moves {
		keys = append(keys, 0)
	}
	for i := range keys {
		keys[i] = wrapperArgs + p.firstKey + i
	}
	return keys
}

// loadLease returns the lease with an ID, for a pop whose first source is key. If there is none, the result has only its id.
func loadLease(tx *keyspace.Tx, key []byte, t LeaseID) (l lease, found bool, err error) {
	id := append([]byte{byte(database.Of(key))}, t[:]...)
	sec, err := tx.SectionOf(key)
	if err != nil || sec.Leases.Count == 0 {
		return lease{id: id}, false, err
	}
	return readLease(tx, sec.Slot, id)
}

func readLease(tx *keyspace.Tx, home uint16, id []byte) (l lease, found bool, err error) {
	key := leaseKey(home, id)
	value, found, err := tx.KV.Get(key)
	if err != nil || !found {
		return lease{id: id}, false, err
	}
	l, err = decodeLease(key, bytes.Clone(value))
	return l, true, err
}

// grant stores l, which has its id and its elements.
func grant(tx *keyspace.Tx, l *lease) error {
	sec, err := tx.SectionOf(l.key)
	if err != nil {
		return err
	}
	sys := tx.Store.Sys
	sys.Modified++
	l.serial, l.atMS = sys.Modified, tx.NowMS+1000*int64(sys.Settings.PopLeaseSeconds)
	return storeLease(tx, sec, l)
}

// storeLease writes l, and enters it in the time index of sec.
func storeLease(tx *keyspace.Tx, sec *keyspace.Section, l *lease) error {
	tx.Store.Sys.Leases.Add(l.atMS)
	sec.Leases.Add(l.atMS)
	tx.ChangeSection(sec)
	value := l.encode()
	return keyspace.FirstError(
		tx.StepWrite(len(value)),
		tx.Batch.Set(leaseKey(sec.Slot, l.id), value),
		tx.Batch.Set(tx.NewKey(keyspace.TimeKey(sec.Slot, kv.SystemLeaseTime, l.atMS, l.name())), nil))
}

// endLease deletes the lease that has this time and this name in the time index of sec.
func endLease(tx *keyspace.Tx, sec *keyspace.Section, atMS int64, name []byte) error {
	tx.Store.Sys.Leases.Drop()
	sec.Leases.Drop()
	tx.ChangeSection(sec)
	return keyspace.FirstError(
		tx.Step(2),
		tx.Batch.Delete(leaseKey(sec.Slot, qualifiedIDOf(name))),
		tx.Batch.Delete(keyspace.TimeKey(sec.Slot, kv.SystemLeaseTime, atMS, name)))
}

// _CONFIRM confirmation [confirmation …]: deletes leases whose replies have been sent, and answers how many there were.
// It may be repeated.
var confirmCmd = keyspace.Command{
	Name: "_confirm", Arity: -2, Flags: command.Write | command.Internal, Group: "list", Level: level.BlockingPops,
	Summary: "Ends the leases of pops whose replies have been sent.",
	Work:    keyspace.Work{Fixed: 10, Word: 4},
	Run:     runConfirm,
}

func runConfirm(tx *keyspace.Tx, argv [][]byte) (resp.Value, error) {
	foreign := func(r []byte) bool {
		return len(r) != confirmationBytes || Confirmation(r).Slot() < tx.FirstSlot || Confirmation(r).Slot() > tx.LastSlot
	}
	if len(argv)-1 > MaxConfirmations || slices.ContainsFunc(argv[1:], foreign) {
		return command.ErrSyntax, nil
	}
	n := int64(0)
	for _, r := range argv[1:] {
		sec, err := tx.Section(kv.SectionSlot(tx.FirstSlot, Confirmation(r).Slot()))
		if err != nil {
			return resp.Value{}, err
		}
		atMS, name := Confirmation(r).place()
		_, found, err := tx.KV.Get(keyspace.TimeKey(sec.Slot, kv.SystemLeaseTime, atMS, name))
		if err == nil && !found {
			atMS, found, err = renewedEnd(tx, sec, name)
		}
		if err == nil && found {
			n++
			err = endLease(tx, sec, atMS, name)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(n), nil
}

// _RETURN: puts back the elements of leases that were not confirmed in time.
var returnCmd = keyspace.Command{
	Name: "_return", Arity: 1, Flags: command.Write | command.Internal, Group: "list", Level: level.BlockingPops,
	Summary: "Puts back popped elements whose replies were not confirmed.",
	Work:    keyspace.Work{Fixed: manyWork.Fixed + 4*keyspace.MaxSections + 40*returnMaxLeases + keyspace.ElementsWork.Word*returnMaxElements},
	Run:     runReturn,
}

func runReturn(tx *keyspace.Tx, _ [][]byte) (resp.Value, error) {
	if !tx.Store.Sys.Leases.Due(tx.NowMS) {
		return resp.OK, nil
	}
	var ended []lease
	elements, size := 0, 0
	full := func() bool {
		return len(ended) == returnMaxLeases || elements >= returnMaxElements || size >= returnMaxBytes
	}
	err := tx.EachDueIn(kv.SystemLeaseTime, full, func(sec *keyspace.Section, name []byte, atMS int64) error {
		l, found, err := readLease(tx, sec.Slot, qualifiedIDOf(name))
		if err == nil && (!found || l.atMS != atMS) {
			err = fmt.Errorf("stream: the end %d of the lease %x is of no lease", atMS, name)
		}
		if err != nil {
			return err
		}
		ended, elements, size = append(ended, l), elements+len(l.elements), size+l.size()
		return endLease(tx, sec, atMS, name)
	})
	// The last pop is undone first, so that the elements of a list get their old order.
	for i := len(ended) - 1; i >= 0 && err == nil; i-- {
		err = putBack(tx, &ended[i].popped)
	}
	return resp.OK, err
}

// putBack returns the elements of a pop to their key, the last one first. A member that was added again meanwhile keeps its
// new score. If the key refuses the elements, for example because it holds another type, they are dropped.
func putBack(tx *keyspace.Tx, e *popped) error {
	var add [][]byte
	switch e.origin {
	case fromMove:
		return nil
	case fromLeft:
		add = [][]byte{[]byte("LPUSH"), e.key}
	case fromRight:
		add = [][]byte{[]byte("RPUSH"), e.key}
	case fromZSet:
		add = [][]byte{[]byte("ZADD"), e.key, []byte("NX")}
	}
	slices.Reverse(e.elements)
	for part := range slices.Chunk(e.elements, keyspace.MaxElements) { // no push refuses so many
		argv := slices.Clone(add)
		for _, one := range part {
			if e.origin == fromZSet {
				argv = append(argv, resp.AppendDouble(nil, one.score))
			}
			argv = append(argv, one.value)
		}
		reply, err := tx.Machine.Run(argv)
		if err != nil {
			return err
		}
		event := keyspace.PopReturned
		switch {
		case reply.IsErr():
			event = keyspace.PopDropped
		case e.origin == fromZSet:
			tx.Store.NoteReturned(e.key, int(reply.Int))
		default:
			tx.Store.NoteReturned(e.key, len(part))
		}
		for range part {
			tx.CountJob(event)
		}
	}
	return nil
}

// DropLeases deletes at most so many leases of a database, and returns how many it has deleted.
func DropLeases(tx *keyspace.Tx, db database.Number, most int) (n int, err error) {
	if tx.Store.Sys.Leases.Count == 0 {
		return 0, nil
	}
	err = tx.EachSection(func(sec *keyspace.Section) (bool, error) {
		if sec.Leases.Count == 0 {
			return true, nil
		}
		err := tx.Scan(leaseKey(sec.Slot, []byte{byte(db)}), leaseKey(sec.Slot, []byte{byte(db) + 1}), func(key, value []byte) (bool, error) {
			l, err := decodeLease(key, value)
			if err != nil {
				return false, err
			}
			n++
			return n < most, endLease(tx, sec, l.atMS, l.name())
		})
		return n < most, err
	})
	return n, err
}

// HasNumberedLeases reports whether the shard has a lease of a numbered database, which may have no key meanwhile.
func HasNumberedLeases(tx *keyspace.Tx) (found bool, err error) {
	err = tx.EachSection(func(sec *keyspace.Section) (more bool, err error) {
		if sec.Leases.Count > 0 {
			found, err = tx.HasKeys(leaseKey(sec.Slot, []byte{1}), leaseKey(sec.Slot, []byte{database.Count}))
		}
		return !found, err
	})
	return found, err
}
