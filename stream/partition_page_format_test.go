package streams

import (
	"reflect"
	"testing"
)

func FuzzPageFormats(f *testing.F) {
	query := PageQuery{Reverse: true, Filter: []byte("a"), Fields: [][]byte{{'b'}}, Spans: []PageSpan{{ID{1, 2}, MaxID, 3, 4, 5}}}
	meta, data := (&Page{Length: 2, Last: ID{7, 1}, More: true, Rows: []PageRow{{ID{5, 1}, 2, 9}}, Data: []byte("ab")}).values()
	f.Add(query.Append(nil), []byte{})
	f.Add(meta.Str, data.Str)
	f.Fuzz(func(t *testing.T, b, data []byte) {
		if q, ok := decodePageQuery(b, 1); ok {
			if again, ok := decodePageQuery(q.Append(nil), 1); !ok || !reflect.DeepEqual(q, again) {
				t.Errorf("%+v became %+v", q, again)
			}
		}
		if p, ok := DecodePage(b, data); ok {
			meta, data := p.values()
			if again, ok := DecodePage(meta.Str, data.Str); !ok || !reflect.DeepEqual(p, again) {
				t.Errorf("%+v became %+v", p, again)
			}
		}
	})
}
