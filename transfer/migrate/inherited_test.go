package migrate

import (
	"maps"
	"testing"

	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

func TestInherit(t *testing.T) {
	type options = protocol.Options
	acked, short := options{"trim-refs": "ACKED"}, options{"trim-maxlen": "0"}
	both := options{"trim-refs": "ACKED", "trim-maxlen": "0"}
	for _, c := range []struct {
		name                 string
		own, inherited, rule options
		wantOwn              options
		lacks                bool
	}{
		{"the same rule", nil, both, both, nil, false},
		{"a raised limit", nil, short, options{"trim-maxlen": "1000"}, nil, false},
		{"no rule", nil, both, nil, nil, true},
		{"an own limit would delete jobs", short, acked, nil, both, false},
		{"the target's limit would delete jobs", nil, both, short, acked, false},
	} {
		s := new(rdb.Stream)
		if protocol.SetRetention(s, c.own) != nil || protocol.SetInherited(s, c.inherited) != nil {
			t.Fatal(c.name)
		}
		lacks, err := inherit(s, c.rule)
		if own := protocol.RetentionOf(s); err != nil || lacks != c.lacks || !maps.Equal(own, c.wantOwn) {
			t.Errorf("%s: the stream has %v, lacks a rule: %v, %v", c.name, own, lacks, err)
		}
	}
}
