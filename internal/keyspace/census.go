package keyspace

import (
	"millrace/internal/format/changes"
	"millrace/resp"
)

// Counted is a Value that the census may show.
type Counted interface {
	// Describe sets the kind of out, and the figures that only its type has. It leaves the kind None for a key that is not shown.
	Describe(out *changes.Key)
}

// Aged is a Value whose elements wait for something.
type Aged interface {
	// OldestMS returns since when the oldest element waits, in milliseconds since the Unix epoch, or zero if that is unknown.
	// size is the number of bytes that it has read.
	OldestMS(tx *Tx) (sinceMS int64, size int, err error)
}

// Describe returns the figures of k for the census.
func (k *Key) Describe() (out changes.Key) {
	if c, ok := k.Value.(Counted); ok {
		k.describe(c, &out)
	}
	return out
}

func (k *Key) describe(c Counted, out *changes.Key) {
	out.Length, out.Expires = k.Length, k.ExpireAtMS != 0
	c.Describe(out)
}

// noteChange tells the census about k, which is being written or is losing its name.
func (s *Store) noteChange(k *Key, gone bool) {
	c, ok := k.Value.(Counted)
	if !ok {
		return
	}
	out := s.Changes.Note(k.Name)
	out.Gone, out.Flow, k.Flow = gone, k.Flow, changes.Flow{}
	k.describe(c, out)
	if !k.unnoted {
		out.Was = out.Kind
	}
	k.unnoted = false
	s.Changes.Cancel()
}

// NoteReturned tells the census that n elements, which the last command has added to a key, came back from a lease.
// It uses only the cache, so that it costs the call nothing.
func (s *Store) NoteReturned(name []byte, n int) {
	if k := s.cached[string(name)]; k != nil {
		k.Flow.Returned += uint32(n)
	}
}

// Counted reports whether the census may show the key with this stored metadata. It is cheaper than DecodeKey.
func (ts Types) Counted(meta []byte) bool {
	if len(meta) == 0 {
		return true // so that DecodeKey names the damage
	}
	t := ts.Of(Type(meta[0]))
	return t == nil || t.Counted
}

var errOnlyOnView = resp.Err("ERR this command does not run in a record")

// OnlyOnView returns run for a command whose result may differ between replicas. In a record it is refused.
func OnlyOnView(run func(*Tx, [][]byte) (resp.Value, error)) func(*Tx, [][]byte) (resp.Value, error) {
	return func(tx *Tx, argv [][]byte) (resp.Value, error) {
		if tx.Store != nil {
			return errOnlyOnView, nil
		}
		return run(tx, argv)
	}
}
