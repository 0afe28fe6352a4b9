package console

import (
	"strings"
	"testing"

	"millrace/resp"
)

func TestClientsOfOtherNodes(t *testing.T) {
	node := func(string) resp.Value {
		return resp.BulkString(`{"node":"here","uncounted":["there"],"total":2,
			"rows":[{"node":"here","id":11,"command_rate":4100},{"node":"there","id":22,"command_rate":-1}],
			"users":[{"user":"ann","command_rate":4100,"partial":true}]}`)
	}
	page := request(node, "GET", "clients", "").Body.String()
	for text, want := range map[string]bool{">4,100<": true, ">4,100&#43;<": true, ">unknown<": true, "older release": true, "id=11": true, "id=22": false} {
		if strings.Contains(page, text) != want {
			t.Errorf("%q is there: %t\n%s", text, !want, page)
		}
	}
}
