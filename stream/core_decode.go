package stream

import (
	"fmt"

	"millrace/internal/base/wire"
)

// recordReader reads the fields of a stored record. Callers read all fields and then call err once.
type recordReader struct{ wire.Reader }

func readRecord(b []byte) recordReader { return recordReader{wire.Reader{Rest: b}} }

func (r *recordReader) id() ID { return ID{MS: r.U64(), Seq: r.U64()} }

// shortID returns an ID that ID.appendShort wrote.
func (r *recordReader) shortID() ID { return ID{MS: r.Uvarint(), Seq: r.Uvarint()} }

// err returns an error when a field could not be read or bytes are left over. The error
// names the sort of the record and the name that it belongs to.
func (r *recordReader) err(what string, name []byte) error {
	if !r.Done() {
		return fmt.Errorf("stream: %s of %q cannot be decoded", what, name)
	}
	return nil
}
