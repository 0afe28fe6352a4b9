package keyspace

// MissingNoter is a batch that saves work if it hears which records are new. A note changes no result and takes no units. It must
// be true: otherwise the batch could lose the record that it was told is missing.
type MissingNoter interface {
	// NoteNewKey says that there is no record at key.
	NoteNewKey(key []byte)
	// NoteNewValue says that no key begins with the prefix of a value.
	NoteNewValue(prefix []byte)
}

// missingNoter returns the batch below the meter, if it takes notes.
func (tx *Tx) missingNoter() (MissingNoter, bool) {
	b := tx.Batch
	if m, ok := b.(*meter); ok {
		b = m.Batch
	}
	n, ok := b.(MissingNoter)
	return n, ok
}

// NewKey notes that there is no record at key, and returns key.
func (tx *Tx) NewKey(key []byte) []byte {
	if n, ok := tx.missingNoter(); ok {
		n.NoteNewKey(key)
	}
	return key
}
