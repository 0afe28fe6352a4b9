package peer

import (
	"encoding/binary"
	"errors"
	"fmt"

	"millrace/internal/base/wire"
)

// ErrMalformed means that the other node sent bytes that no correct node sends. The
// connection then ends. The full text names the frame.
var ErrMalformed = errors.New("peer: malformed frame")

// reader reads the fields of a payload. A decoder reads all fields and then calls done once.
type reader struct{ wire.Reader }

func newReader(payload []byte) *reader { return &reader{wire.Reader{Rest: payload}} }

func (r *reader) str8() string { return string(r.Bytes8()) }

// done returns an error unless the payload was read to its last byte. name is the
// message for the error text.
func (r *reader) done(name string) error {
	if r.Bad {
		return fmt.Errorf("%w: %s is cut short or holds an impossible value", ErrMalformed, name)
	}
	if len(r.Rest) != 0 {
		return fmt.Errorf("%w: %s has %d bytes too many", ErrMalformed, name, len(r.Rest))
	}
	return nil
}

// appendBytes8 and appendBytes16 cut a value at the largest length that their length
// field can hold. Node IDs and addresses were checked to be shorter.
func appendBytes8[T ~string | ~[]byte](b []byte, v T) []byte {
	v = v[:min(len(v), 1<<8-1)]
	b = append(b, byte(len(v)))
	return append(b, v...)
}

func appendBytes16[T ~string | ~[]byte](b []byte, v T) []byte {
	v = v[:min(len(v), 1<<16-1)]
	b = binary.BigEndian.AppendUint16(b, uint16(len(v)))
	return append(b, v...)
}

func appendBytes32(b, v []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(v)))
	return wire.Append(b, v)
}
