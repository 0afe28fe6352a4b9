package legacy

import (
	"millrace/internal/base/wire"
	"millrace/stream/streamid"
)

// decoder reads the fields of a record.
type decoder struct{ wire.Reader }

func decode(b []byte) decoder { return decoder{wire.Reader{Rest: b}} }

func (d *decoder) id() streamid.ID { return streamid.ID{MS: d.U64(), Seq: d.U64()} }

// version reads the byte that begins most records, which is always 1.
func (d *decoder) version() { d.Require(d.U8() == 1) }

// check returns an error about a record if one of the fields so far was bad.
func (d *decoder) check(record string) error {
	if d.Bad {
		return damaged("%s cannot be decoded", record)
	}
	return nil
}
