package merged

import (
	"testing"

	"millrace/resp"
	"millrace/stream/protocol"
)

func TestHeldByOfPartitions(t *testing.T) {
	idle, keys, rate, free := resp.Null(), resp.BulkString("key-pending"), resp.BulkString("rate"), resp.BulkString(protocol.HeldByNothing)
	for _, tc := range []struct {
		partitions []resp.Value
		want       string
	}{
		{[]resp.Value{free}, ""}, {[]resp.Value{idle, idle}, ""}, {[]resp.Value{free, idle, rate}, ""},
		{[]resp.Value{idle, keys}, "key-pending"}, {[]resp.Value{keys, rate, idle}, "rate"},
	} {
		sum := tc.partitions[0]
		for _, v := range tc.partitions[1:] {
			sum = foldHeldBy([]resp.Value{sum, v})
		}
		if got := shownHeldBy([]resp.Value{sum}); string(got.Str) != tc.want || got.IsNull() != (tc.want == "") {
			t.Errorf("%v: held by %v, want %q", tc.partitions, got, tc.want)
		}
	}
}

func TestLagAgeOfPartitions(t *testing.T) {
	fold := policyFolds["lag-ms"]
	if got := fold([]resp.Value{resp.Int(0), resp.Int(9), resp.Int(3)}); got.Int != 9 {
		t.Errorf("the greatest age is %v", got)
	}
	if got := fold([]resp.Value{resp.Int(9), resp.Null()}); !got.IsNull() {
		t.Errorf("with an unknown age, the greatest is %v", got)
	}
}
