package str

import (
	"fmt"

	"millrace/internal/state/keyspace"
	"millrace/resp"
)

// A string has a head and a key with its value. The value is not in the head, because a
// State keeps thousands of heads in memory and a value may be large.

// kindValue is the kind of the only record of a string. Its key ends with the kind.
const kindValue = 'v'

// valueKey returns the key of the value of the string h. It is valid until the next key is
// built.
func valueKey(tx *keyspace.Tx, h *keyspace.Key) []byte {
	tx.KeyBuf = append(append(tx.KeyBuf[:0], h.Prefix...), kindValue)
	return tx.KeyBuf
}

// stringValue returns a copy of the value of the string h.
func stringValue(tx *keyspace.Tx, h *keyspace.Key) ([]byte, error) {
	v, ok, err := tx.KV.Get(valueKey(tx, h))
	if err == nil && (!ok || uint64(len(v)) != h.Length) {
		err = fmt.Errorf("its head says %d bytes, but the value has %d (found: %t)", h.Length, len(v), ok)
	}
	if err != nil {
		return nil, fmt.Errorf("read the value of %q: %w", h.Name, err)
	}
	tx.Scratch += len(v)
	return v, tx.StepRead(len(v))
}

// bulkAt returns the value of the string at name as a reply, or null when there is none,
// and its head.
func bulkAt(tx *keyspace.Tx, name []byte) (v resp.Value, h *keyspace.Key, refusal *resp.Value, err error) {
	h, refusal, err = tx.KeyOf(name, keyspace.TypeString)
	if err != nil || refusal != nil || h == nil {
		return resp.Null(), nil, refusal, err
	}
	b, err := stringValue(tx, h)
	return resp.Bulk(b), h, nil, err
}

// Put makes name a string with this value and deadline, whatever it holds. h is the
// current head of name, or nil. A zero expireAtMS means no deadline. When expireAtMS has
// passed, the name is only removed.
func Put(tx *keyspace.Tx, name []byte, h *keyspace.Key, value []byte, expireAtMS int64) error {
	expired := expireAtMS != 0 && expireAtMS <= tx.NowMS
	if h != nil && (h.Type != keyspace.TypeString || expired) {
		if err := tx.Remove(h); err != nil {
			return err
		}
		h = nil
	}
	if expired {
		return nil
	}
	if err := tx.StepWrite(len(value)); err != nil {
		return err
	}
	if h == nil {
		h = newKey()
		h.Name, h.Type = append([]byte(nil), name...), keyspace.TypeString
		if err := tx.Register(h); err != nil {
			return err
		}
	} else {
		tx.Modify(h)
	}
	h.Length = uint64(len(value))
	if err := tx.Batch.Set(valueKey(tx, h), value); err != nil {
		return fmt.Errorf("put the value of %q: %w", name, err)
	}
	return tx.SetDeadline(h, expireAtMS)
}
