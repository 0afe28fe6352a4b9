package admin

import (
	"maps"
	"testing"

	"millrace/resp"
)

func TestPolicyShowsALengthOfZero(t *testing.T) {
	got := policyOf(resp.Array(
		resp.BulkString("trim-maxlen"), resp.Int(0), resp.BulkString("trim-maxage"), resp.Null(), resp.BulkString("trimmed"), resp.Int(0),
	))
	if want := (map[string]Text{"trim-maxlen": "0"}); !maps.Equal(got, want) {
		t.Errorf("the policy is %v, not %v", got, want)
	}
}
