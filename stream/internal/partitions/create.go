package partitions

import (
	"bytes"
	"fmt"
	"slices"

	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/protocol/command"
	"millrace/internal/txn"
	"millrace/resp"
	"millrace/stream/internal/store"
)

// CREATE and DEL are changes of one step, and the root is closed while they run. CREATE adds the root and then the partitions. If the
// name of a partition is taken, the step DROP removes them all again. DEL removes the partitions with DROP, and then the root.

var (
	errPartitionCount = resp.Err(fmt.Sprintf("ERR partitions must be between 1 and %d", partition.Max))
	errRootName       = resp.Err(fmt.Sprintf("ERR the name of a partitioned stream has 1 to %d bytes", partition.MaxNameBytes))
	errPartitionField = resp.Err(fmt.Sprintf("ERR the partition field has 1 to %d bytes", partition.MaxFieldBytes))
	errCreateTaken    = resp.Err("BUSYKEY the key exists, and cannot be turned into a partitioned stream; choose another name")
	errCreateOrdinary = resp.Err("BUSYKEY the key holds an ordinary stream; XPART CONVERT gives it partitions")
)

// changeCreate begins XPART CREATE. h is the value at the name, if there is one, and l its layout.
func changeCreate(tx *store.Tx, h *store.Head, l *partition.Layout, words [][]byte) (resp.Value, error) {
	if len(words) == 0 {
		return command.ErrSyntax, nil
	}
	field := words[0]
	salts, refusal := parseSalts(words[1:])
	if refusal == nil {
		refusal = refuseDeclaration(l.Name, field)
	}
	switch {
	case refusal != nil:
		return *refusal, nil
	case h.IsRoot():
		return declaredAgain(l, field, len(salts)), nil
	case h != nil && h != store.OtherType && h.Part == nil:
		return *tx.Reworded(&errCreateOrdinary, &errCreateTaken), nil
	case h != nil:
		return errCreateTaken, nil
	}
	if refusal, err := txn.RefuseIfFull(&tx.Tx); refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	salts, err := alignSalts(tx, l.Name, field, salts, 0)
	if err != nil {
		return resp.Value{}, err
	}
	c := &change{reply: resp.OK}
	if _, err := addRoot(tx, c, l.Name, field, salts); err != nil {
		return resp.Value{}, err
	}
	return beginStep(tx, c, stepCreate, nil)
}

// refuseDeclaration returns the refusal of the name or the field in a CREATE or a CONVERT, or nil.
func refuseDeclaration(name, field []byte) *resp.Value {
	switch {
	case len(name) == 0 || len(name) > partition.MaxNameBytes:
		return &errRootName
	case len(field) == 0 || len(field) > partition.MaxFieldBytes:
		return &errPartitionField
	}
	return nil
}

// declaredAgain answers a CREATE or a CONVERT of the partitioned stream l. A refusal says how l differs from the stream that was asked for.
func declaredAgain(l *partition.Layout, field []byte, n int) resp.Value {
	switch {
	case !bytes.Equal(field, l.Field):
		return resp.Err("BUSYKEY the stream exists and is partitioned by '" + keyspace.InText(l.Field) + "', which cannot be changed")
	case n == l.Len() || slices.Contains(l.Earlier, n):
		return resp.OK // a program may declare its stream at each start, also after a SCALE
	}
	return resp.Err(fmt.Sprintf("BUSYKEY the stream exists and its number of partitions is %d; XPART SCALE can multiply that", l.Len()))
}

// addRoot creates a root, which is closed until c has created its partitions.
func addRoot(tx *store.Tx, c *change, name, field []byte, salts []uint32) (*store.Head, error) {
	l := &partition.Layout{Name: name, Field: field, Version: 1, Salts: salts}
	h, err := CreateRoot(tx, l)
	if err != nil {
		return nil, err
	}
	c.enlist(tx, h, l, store.PhaseClosed)
	c.members[0].template, err = templateOf(tx, h)
	return h, err
}

func applyCreate(tx *store.Tx, c *change, p int) (resp.Value, error) {
	h, refusal, err := claimPartition(tx, c.layout(), p, store.PhaseReady)
	if refusal != nil || err != nil {
		return keyspace.Refused(refusal, err)
	}
	h.Part.Change = c.number
	return resp.OK, setOptions(tx, h, c.members[0].template.Options)
}

// afterCreate opens a new stream, or removes it if the name of a partition was taken.
func afterCreate(tx *store.Tx, c *change, roots []*store.Head, replies []resp.Value) (resp.Value, error) {
	if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
		c.reply = replies[i]
		return beginStep(tx, c, stepDrop, nil)
	}
	endChange(tx, roots...)
	if c.words != nil {
		return nameDeadLetter(tx, c)
	}
	return c.reply, nil
}

// changeDelete begins DEL. A stream that takes the dead letters of another is replaced by an empty one, because a partition
// cannot create it again when the next letter is due.
func changeDelete(tx *store.Tx, h *store.Head, l *partition.Layout) (resp.Value, error) {
	c := &change{reply: resp.Int(1)}
	source, err := DeadLetterSource(tx, h)
	if err != nil {
		return resp.Value{}, err
	}
	if source == nil {
		c.enlist(tx, h, l, store.PhaseClosed)
		return beginStep(tx, c, stepDrop, nil)
	}
	if err := removeWithOrigin(tx, &h.Key); err != nil {
		return resp.Value{}, err
	}
	if h, err = addRoot(tx, c, l.Name, l.Field, l.Salts); err != nil {
		return resp.Value{}, err
	}
	setSource(tx, h, source)
	if err := addEmptyOrigin(tx, h, c.layout(), source); err != nil {
		return resp.Value{}, err
	}
	return beginStep(tx, c, stepCreate, nil)
}
