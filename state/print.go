package state

import (
	"fmt"
	"slices"

	"millrace/internal/keyspace"
	"millrace/stream"
)

// PrintKey describes a key of the state in words, for the dump tool and for errors. For example, a key of an
// entry is `entry slot=15891 #17 5-1`. A key that it cannot read is shown in hex after "?".
func PrintKey(key []byte) string {
	if owner := ownerOf(key); owner != nil {
		return owner.PrintKey(key)
	}
	return keyspace.PrintKey(key, func(kind byte, at string, rest []byte) (string, bool) {
		if t := types.OfKind(kind); t != nil {
			return t.PrintKey(kind, at, rest)
		}
		return "", false
	})
}

// PrintRecord describes a key of the state and its value in words, for the dump tool, for
// tests and for errors. It shows a value that it cannot read in hex, with the reason.
func PrintRecord(key, value []byte) string {
	text, err := printValue(key, value)
	if err != nil {
		text = fmt.Sprintf("%x (%v)", value, err)
	}
	return PrintKey(key) + ": " + text
}

// CheckRecord returns an error when it cannot read a key of the state or its value.
func CheckRecord(key, value []byte) error {
	if owner := ownerOf(key); owner != nil {
		_, err := owner.PrintValue(key, value)
		return err
	}
	return types.CheckValue(key, value)
}

func printValue(key, value []byte) (string, error) {
	if owner := ownerOf(key); owner != nil {
		return owner.PrintValue(key, value)
	}
	return types.PrintValue(key, value)
}

// ownerOf returns the package that keeps a system key. It returns nil for the key space's own, and for all other keys.
func ownerOf(key []byte) *keyspace.SystemRecords {
	tag, ok := keyspace.SystemTag(key)
	for _, owner := range systemRecords {
		if ok && slices.Contains(owner.Tags, tag) {
			return owner
		}
	}
	return nil
}

// IsPending reports whether key is the key of a run of pending entries.
func (*State) IsPending(key []byte) bool { return stream.IsPending(key) }
