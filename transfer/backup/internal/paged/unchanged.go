package paged

import "millrace/internal/kv"

// Unchanged returns a reader of c without local changes.
func Unchanged(c *Cache) kv.Reader { return Overlay{Cache: c, Local: noKeys{}} }

// noKeys is an empty kv.Reader, and its kv.Iterator.
type noKeys struct{}

func (noKeys) Get([]byte) ([]byte, bool, error)      { return nil, false, nil }
func (noKeys) Iter(_, _ []byte) (kv.Iterator, error) { return noKeys{}, nil }
func (noKeys) First() bool                           { return false }
func (noKeys) Last() bool                            { return false }
func (noKeys) SeekGE([]byte) bool                    { return false }
func (noKeys) SeekLT([]byte) bool                    { return false }
func (noKeys) Next() bool                            { return false }
func (noKeys) Prev() bool                            { return false }
func (noKeys) Valid() bool                           { return false }
func (noKeys) Key() []byte                           { return nil }
func (noKeys) Value() []byte                         { return nil }
func (noKeys) Error() error                          { return nil }
func (noKeys) Close() error                          { return nil }
