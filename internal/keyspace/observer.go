package keyspace

import "millrace/resp"

// Observer hears what generic code does to keys. Streams need that, because they keep state outside of their values: a place in
// a time index, objects in a bucket, and policies that apply by name. The methods are called for keys of every type, and
// only in writes.
type Observer interface {
	// KeyAdded is called after k has got its name, by creation, COPY or RENAME.
	KeyAdded(k *Key) error
	// KeyChanged is called for each change of k.
	KeyChanged(k *Key)
	// KeyDropping is called before k loses its name, by removal or RENAME.
	KeyDropping(k *Key) error
	// KeyRemoving is called before that, if the value is removed too.
	KeyRemoving(k *Key) error

	// RefuseRename returns the refusal of a RENAME of k to name, or nil.
	RefuseRename(k *Key, name []byte) (*resp.Value, error)
	// KeyRenamed is called after k, which had the name from, has got another.
	KeyRenamed(k *Key, from []byte) error

	// CopySize returns about how many records a COPY of k would write, or the refusal to copy k at all.
	CopySize(k *Key) (uint64, *resp.Value)
	// RefuseCopy returns the refusal of a COPY of k to name, or nil.
	RefuseCopy(k *Key, name []byte) (*resp.Value, error)
	// KeyRests reports whether k outlives its deadline for now.
	KeyRests(k *Key) bool
	// KeyCloned is called with the metadata of a copy, before that is registered.
	KeyCloned(made *Key)
	// KeyCopied is called after all records of k were written for made.
	KeyCopied(k, made *Key) error
}
