package list

import (
	"errors"
	"fmt"
	"math"

	"millrace/internal/base/level"
	"millrace/internal/keyspace"
	"millrace/resp"
)

const (
	// writeCost is the number of units for writing or deleting the record of an element, beside its bytes.
	writeCost = 2
	// writeBytes is the memory of such a write until its batch is committed, beside the element.
	writeBytes = 96

	// A search pays a unit for each searchUnit bytes that it passes, and an element counts as stepBytes more than its length.
	// So a unit covers four IDs of 32 bytes, or one job of 416. These prices hold for blocks that are not in the cache.
	searchUnit = 512
	stepBytes  = 96
	// seekCost is the number of units for a seek in a search, and for the look-up of a neighbour of a new gap.
	seekCost = 3
)

// searchWork is the bound of a command that searches a list.
var searchWork = keyspace.Work{Fixed: keyspace.ValueWork.Fixed + keyspace.MaxWork*searchUnit/stepBytes}

// popManyWork is the bound of a pop with a count. Each of its operations costs a unit.
var popManyWork = keyspace.Work{Fixed: keyspace.ValueWork.Fixed + keyspace.MaxLargeCost}

// A bound stands in for the budget in a call that has none. The flag command.Large would give the call one, but at the price
// of a savepoint for each call.
type bound struct {
	units   int
	memory  bool // whether the writes must also fit the memory of a transaction
	refusal resp.Value
}

var (
	// searchBound is the bound of a command that searches a list, from feature level 4 on.
	searchBound = bound{keyspace.MaxWork, true, resp.Err(fmt.Sprintf(
		"ERR the command needs more than %d steps on this list, or more memory than a transaction may take, and has changed nothing; "+
			"work from the nearer end", keyspace.MaxWork))}
	// smallBound is that of a pop with a count, and of any write below that level.
	smallBound = bound{keyspace.MaxLargeCost, false, resp.Err(fmt.Sprintf(
		"ERR the command needs more than %d steps on this list, and has changed nothing; take fewer elements at a time, or work from the nearer end",
		keyspace.MaxLargeCost))}
)

// limit is a bound while its command runs.
type limit struct {
	spent  int // the value of tx.Spent above which the command ends
	memory bool
}

// errLimit ends a command that has reached its limit.
var errLimit = errors.New("stream: the command takes too much work on a list")

// withList is the function withList within b.
func (b *bound) withList(tx *keyspace.Tx, key []byte, missing resp.Value, body func(access) (resp.Value, error)) (resp.Value, error) {
	return withList(tx, key, missing, func(l access) (resp.Value, error) {
		if tx.Budget == math.MaxInt {
			l.limit = &limit{tx.Spent + b.units, b.memory}
		}
		v, err := body(l)
		if errors.Is(err, errLimit) {
			return b.refusal, nil
		}
		return v, err
	})
}

// updateList is withList for a write that may search.
func updateList(tx *keyspace.Tx, key []byte, missing resp.Value, body func(access) (resp.Value, error)) (resp.Value, error) {
	if tx.Level < level.LongListSearches {
		return smallBound.withList(tx, key, missing, body)
	}
	return searchBound.withList(tx, key, missing, body)
}

// searchList is withList for a read that may search.
func searchList(tx *keyspace.Tx, key []byte, missing resp.Value, body func(access) (resp.Value, error)) (resp.Value, error) {
	if tx.Level < level.LongListSearches {
		return withList(tx, key, missing, body)
	}
	return searchBound.withList(tx, key, missing, body)
}

// pay takes units from the budget of the call. It returns errLimit if that exceeds l.limit.
func (l access) pay(units int) error {
	if err := l.tx.Step(units); err != nil || l.limit == nil || l.tx.Spent <= l.limit.spent {
		return err
	}
	return errLimit
}

// payWrite takes the price of writing an element of size bytes, or of deleting one if size is zero.
func (l access) payWrite(size int) error {
	units := writeCost + size/keyspace.WriteUnit
	if l.tx.Metered() { // the write itself takes a unit
		units--
	}
	if l.limit != nil && l.limit.memory && !l.tx.Plan(writeBytes+size) {
		return errLimit
	}
	return l.pay(units)
}

// payRewrite is payWrite for an element that is first read again.
func (l access) payRewrite(size int) error {
	if l.tx.Level >= level.LongListSearches {
		l.tx.Spend(seekCost) // payWrite checks the sum
	}
	return l.payWrite(size)
}

// payVisit takes the units for an element that has been read.
func (l access) payVisit(e *element) error {
	if l.tx.Store != nil {
		return l.pay(1 + len(e.value)/keyspace.ReadUnit)
	}
	if !l.tx.Walk() { // a small read, which its caller runs again as a large one
		return keyspace.ErrOverspent
	}
	return l.pay(len(e.value) / keyspace.ReadUnit)
}

// paySearch is payVisit for a search. unpaid holds the bytes that have not filled a unit yet.
func (l access) paySearch(e *element, sought bool, unpaid *int) error {
	if !l.tx.WalkOnView() {
		return keyspace.ErrOverspent
	}
	*unpaid += stepBytes + len(e.value)
	units := *unpaid / searchUnit
	*unpaid %= searchUnit
	if sought {
		units += seekCost
	}
	return l.pay(units)
}
