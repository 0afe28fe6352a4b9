package admin

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"
	"testing/synctest"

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

func TestEntryAppendsItsJSON(t *testing.T) {
	e := Entry{ID: "1-0", Fields: [][2]Text{{"a\"<", "\xff\x00"}, {"", "é\n"}}}
	const want = `{"id":"1-0","fields":[["a\"\u003c",{"base64":"/wA="}],["","é\n"]]}`
	marshaled, err := json.Marshal(e)
	if got := string(e.AppendJSON(nil)); got != want || string(marshaled) != want || err != nil {
		t.Errorf("got %s, and from json.Marshal %s, %v; want %s", got, marshaled, err, want)
	}
}

func TestReplayAdaptsItsPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		row := func(id string) string { return " *2 $3 " + id + " *2 $1 f $1 v" }
		var heard, ids []string
		c := scripted(t, &heard, "*4"+row("1-0")+row("2-0")+row("3-0")+row("4-0"), "-ERR", "*1"+row("5-0"))
		for e, err := range c.Replay("s", "-", "+") {
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, e.ID)
		}
		if !slices.Equal(heard, []string{"XRANGE 4", "XRANGE 16", "XRANGE 8"}) || len(ids) != 5 {
			t.Errorf("%v gave %v", heard, ids)
		}
	})
}
