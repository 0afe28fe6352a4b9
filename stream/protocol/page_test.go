package protocol

import (
	"reflect"
	"testing"

	"millrace/stream/streamid"
)

func FuzzPageFormats(f *testing.F) {
	query := PageQuery{Reverse: true, Filter: []byte("a"), Fields: [][]byte{{'b'}}, Spans: []PageSpan{{From: streamid.ID{MS: 1, Seq: 2}, To: streamid.Max, Count: 3, Bytes: 4, Units: 5}}}
	meta, data := (&Page{Length: 2, Last: streamid.ID{MS: 7, Seq: 1}, More: true, Rows: []PageRow{{ID: streamid.ID{MS: 5, Seq: 1}, Size: 2, Units: 9}}, Data: []byte("ab")}).Values()
	f.Add(query.Append(nil), []byte{})
	f.Add(meta.Str, data.Str)
	f.Fuzz(func(t *testing.T, b, data []byte) {
		if q, ok := DecodePageQuery(b, 1); ok {
			if again, ok := DecodePageQuery(q.Append(nil), 1); !ok || !reflect.DeepEqual(q, again) {
				t.Errorf("%+v became %+v", q, again)
			}
		}
		if p, ok := DecodePage(b, data); ok {
			meta, data := p.Values()
			if again, ok := DecodePage(meta.Str, data.Str); !ok || !reflect.DeepEqual(p, again) {
				t.Errorf("%+v became %+v", p, again)
			}
		}
	})
}
