package stream

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/command"
	"millrace/internal/base/level"
	"millrace/internal/format/database"
	"millrace/kv"
	"millrace/resp"
)

// A popped element whose reply is lost would be a lost job. So _POP keeps the element in a lease, which no other command sees:
//
//  1. _POP takes the element, and stores it under the call's ticket.
//  2. The router writes the reply to its client, and then sends _CONFIRM, which deletes the lease.
//  3. If that does not happen within pop-lease, the leader proposes _RETURN, which puts the element back.
//
// The lease of a move only lets a repeated call find its reply. Its element stays in the destination.
// docs/design/pops.md has the reasons.

const (
	popLeaseName       = "pop-lease"
	defaultPopLeaseSec = 30
	maxPopLeaseSec     = 24 * 60 * 60

	// MaxReceipts is the greatest number of receipts in one _CONFIRM.
	MaxReceipts = 1024

	// One _RETURN ends after so many leases, or so many bytes of their elements and keys.
	returnMaxLeases = 256
	returnMaxBytes  = 1 << 20

	// leaseHorizonMS is how far ahead _RETURN looks for the next lease. Nearly all leases are confirmed, so
	// the timetable up to the next one may hold the tombstones of all pops of 30 seconds.
	leaseHorizonMS = 1000
)

var errPopLeaseLevel = *settingRefusal(popLeaseName, "it needs feature level 3: see millrace cluster upgrade")

// loadLease returns the lease of a ticket, for a pop whose first source is key. If there is none, the result has only its id.
func (tx *Tx) loadLease(key []byte, t Ticket) (l lease, found bool, err error) {
	id := append([]byte{byte(database.Of(key))}, t[:]...)
	sec, err := tx.sectionOf(key)
	if err != nil || sec.leases.count == 0 {
		return lease{id: id}, false, err
	}
	return tx.readLease(sec.slot, id)
}

func (tx *Tx) readLease(home uint16, id []byte) (l lease, found bool, err error) {
	key := leaseKey(home, id)
	value, found, err := tx.kv.Get(key)
	if err != nil || !found {
		return lease{id: id}, false, err
	}
	l, err = decodeLease(key, bytes.Clone(value))
	return l, true, err
}

// grant stores l, which has its id and its element.
func (tx *Tx) grant(l *lease) error {
	sec, err := tx.sectionOf(l.key)
	if err != nil {
		return err
	}
	sys := tx.state.sys
	sys.modified++
	l.serial, l.atMS = sys.modified, tx.NowMS+1000*int64(sys.settings.popLeaseSeconds)
	sys.leases.add(l.atMS)
	sec.leases.add(l.atMS)
	tx.changeSection(sec)
	value := l.encode()
	return firstError(
		tx.stepWrite(len(value)),
		tx.batch.Set(leaseKey(sec.slot, l.id), value),
		tx.batch.Set(timeKey(sec.slot, kv.SystemLeaseTime, l.atMS, l.name()), nil))
}

// endLease deletes the lease that has this time and this name in the timetable of sec.
func (tx *Tx) endLease(sec *section, atMS int64, name []byte) error {
	tx.state.sys.leases.drop()
	sec.leases.drop()
	tx.changeSection(sec)
	return firstError(
		tx.step(2),
		tx.batch.Delete(leaseKey(sec.slot, leaseIDOf(name))),
		tx.batch.Delete(timeKey(sec.slot, kv.SystemLeaseTime, atMS, name)))
}

// _CONFIRM receipt [receipt …]: deletes leases whose replies have been sent, and answers how many there were.
// It may be repeated.
var confirmCmd = Command{
	Command: command.Command{
		Name: "_confirm", Arity: -2, Flags: command.Write | command.Internal, Group: "list", Level: level.Three,
		Summary: "Ends the leases of pops whose replies have been sent.",
	},
	Work: Work{Fixed: 10, Word: 4},
	Run:  runConfirm,
}

func runConfirm(tx *Tx, argv [][]byte) (resp.Value, error) {
	foreign := func(r []byte) bool {
		return len(r) != receiptBytes || Receipt(r).Slot() < tx.firstSlot || Receipt(r).Slot() > tx.lastSlot
	}
	if len(argv)-1 > MaxReceipts || slices.ContainsFunc(argv[1:], foreign) {
		return command.ErrSyntax, nil
	}
	n := int64(0)
	for _, r := range argv[1:] {
		sec, err := tx.section(kv.SectionSlot(tx.firstSlot, Receipt(r).Slot()))
		if err != nil {
			return resp.Value{}, err
		}
		atMS, name := Receipt(r).place()
		_, found, err := tx.kv.Get(timeKey(sec.slot, kv.SystemLeaseTime, atMS, name))
		if err == nil && found {
			n++
			err = tx.endLease(sec, atMS, name)
		}
		if err != nil {
			return resp.Value{}, err
		}
	}
	return resp.Int(n), nil
}

// Overdue is Due for leases. It is a method of its own, because a new leader first waits for confirmations.
func (s *State) Overdue(v kv.Reader, nowMS int64) (argv [][]byte, againMS int64, err error) {
	sys, err := loadSystem(v, s.firstSlot)
	switch {
	case err != nil:
		return nil, 0, err
	case sys.leases.due(nowMS):
		return [][]byte{[]byte("_RETURN")}, 0, nil
	}
	return nil, sys.leases.firstMS, nil
}

// _RETURN: puts back the elements of leases that were not confirmed in time.
var returnCmd = Command{
	Command: command.Command{
		Name: "_return", Arity: 1, Flags: command.Write | command.Internal, Group: "list", Level: level.Three,
		Summary: "Puts back popped elements whose replies were not confirmed.",
	},
	Work: Work{Fixed: namesWork.Fixed + 4*maxSections + 40*returnMaxLeases},
}

func init() { returnCmd.Run = runReturn } // not above, because it refers to the table

func runReturn(tx *Tx, _ [][]byte) (resp.Value, error) {
	if !tx.state.sys.leases.due(tx.NowMS) {
		return resp.OK, nil
	}
	var ended []lease
	size := 0
	full := func() bool { return len(ended) == returnMaxLeases || size >= returnMaxBytes }
	err := tx.eachDueIn(kv.SystemLeaseTime, full, func(sec *section, name []byte, atMS int64) error {
		l, found, err := tx.readLease(sec.slot, leaseIDOf(name))
		if err == nil && (!found || l.atMS != atMS) {
			err = fmt.Errorf("stream: the end %d of the lease %x is of no lease", atMS, name)
		}
		if err != nil {
			return err
		}
		ended, size = append(ended, l), size+len(l.key)+len(l.element)
		return tx.endLease(sec, atMS, name)
	})
	// The last pop is undone first, so that the elements of a list get their old order.
	for i := len(ended) - 1; i >= 0 && err == nil; i-- {
		err = tx.putBack(&ended[i].popped)
	}
	return resp.OK, err
}

// putBack returns an element to its key. A member that was added again meanwhile keeps its new score. If the key
// refuses the element, for example because it holds another type, the element is dropped.
func (tx *Tx) putBack(e *popped) error {
	var argv [][]byte
	switch e.origin {
	case fromMove:
		return nil
	case fromLeft:
		argv = [][]byte{[]byte("LPUSH"), e.key, e.element}
	case fromRight:
		argv = [][]byte{[]byte("RPUSH"), e.key, e.element}
	case fromZSet:
		argv = [][]byte{[]byte("ZADD"), e.key, []byte("NX"), resp.AppendDouble(nil, e.score), e.element}
	}
	reply, err := tx.runCommand(argv)
	if reply.IsErr() {
		tx.countJob(PopDropped)
	} else {
		tx.countJob(PopReturned)
	}
	return err
}

// dropLeases deletes at most so many leases of a database, and returns how many it has deleted.
func (tx *Tx) dropLeases(db database.Number, most int) (n int, err error) {
	if tx.state.sys.leases.count == 0 {
		return 0, nil
	}
	err = tx.eachSection(func(sec *section) (bool, error) {
		if sec.leases.count == 0 {
			return true, nil
		}
		err := tx.scan(leaseKey(sec.slot, []byte{byte(db)}), leaseKey(sec.slot, []byte{byte(db) + 1}), func(key, value []byte) (bool, error) {
			l, err := decodeLease(key, value)
			if err != nil {
				return false, err
			}
			n++
			return n < most, tx.endLease(sec, l.atMS, l.name())
		})
		return n < most, err
	})
	return n, err
}

// hasNumberedLeases reports whether the shard has a lease of a numbered database, which may have no name meanwhile.
func (tx *Tx) hasNumberedLeases() (found bool, err error) {
	err = tx.eachSection(func(sec *section) (more bool, err error) {
		if sec.leases.count > 0 {
			found, err = tx.hasKeys(leaseKey(sec.slot, []byte{1}), leaseKey(sec.slot, []byte{database.Count}))
		}
		return !found, err
	})
	return found, err
}
