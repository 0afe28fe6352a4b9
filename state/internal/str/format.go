package str

import (
	"fmt"

	"millrace/internal/keyspace"
	"millrace/resp"
)

// A string has one record, which holds its bytes and nothing else. They are not part of the metadata, because a
// keyspace.Store caches the metadata of thousands of keys, and a value may be large.

// kindValue is the kind of the only record of a string. Its key ends with the kind.
const kindValue = 'v'

// valueKey returns the key of the value of the string k. It is valid until the next key is
// built.
func valueKey(tx *keyspace.Tx, k *keyspace.Key) []byte {
	tx.KeyBuf = append(append(tx.KeyBuf[:0], k.Prefix...), kindValue)
	return tx.KeyBuf
}

// readValue returns a copy of the value of the string k.
func readValue(tx *keyspace.Tx, k *keyspace.Key) ([]byte, error) {
	v, ok, err := tx.KV.Get(valueKey(tx, k))
	if err == nil && (!ok || uint64(len(v)) != k.Length) {
		err = fmt.Errorf("its head says %d bytes, but the value has %d (found: %t)", k.Length, len(v), ok)
	}
	if err != nil {
		return nil, fmt.Errorf("read the value of %q: %w", k.Name, err)
	}
	tx.Scratch += len(v)
	return v, tx.StepRead(len(v))
}

// lookup returns the value of the string at key as a reply, or null when there is none,
// and its metadata.
func lookup(tx *keyspace.Tx, key []byte) (v resp.Value, k *keyspace.Key, refusal *resp.Value, err error) {
	k, refusal, err = tx.KeyOf(key, keyspace.TypeString)
	if err != nil || refusal != nil || k == nil {
		return resp.Null(), nil, refusal, err
	}
	b, err := readValue(tx, k)
	return resp.Bulk(b), k, nil, err
}

// Put makes key a string with this value and deadline, whatever it holds. k is the current metadata of key, or nil.
// A zero expireAtMS means no deadline. If expireAtMS has passed, Put only removes the key.
func Put(tx *keyspace.Tx, key []byte, k *keyspace.Key, value []byte, expireAtMS int64) error {
	expired := expireAtMS != 0 && expireAtMS <= tx.NowMS
	if k != nil && (k.Type != keyspace.TypeString || expired) {
		if err := tx.Remove(k); err != nil {
			return err
		}
		k = nil
	}
	if expired {
		return nil
	}
	if err := tx.StepWrite(len(value)); err != nil {
		return err
	}
	if k == nil {
		k = newKey()
		k.Name, k.Type = append([]byte(nil), key...), keyspace.TypeString
		if err := tx.Register(k); err != nil {
			return err
		}
	} else {
		tx.Modify(k)
		tx.Written.Replaced += min(int(k.Length), len(value))
	}
	k.Length = uint64(len(value))
	if err := tx.Batch.Set(valueKey(tx, k), value); err != nil {
		return fmt.Errorf("put the value of %q: %w", key, err)
	}
	return tx.SetDeadline(k, expireAtMS)
}

// overwrite is Put, but keeps the deadline of k.
func overwrite(tx *keyspace.Tx, key []byte, k *keyspace.Key, value []byte) error {
	if k == nil {
		return Put(tx, key, nil, value, 0)
	}
	return Put(tx, key, k, value, k.ExpireAtMS)
}
