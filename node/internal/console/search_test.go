package console

import (
	"strings"
	"testing"

	"millrace/resp"
)

// A search that fails keeps its rows and its place. The script repeats it by itself only if the error may pass.
func TestInterruptedSearch(t *testing.T) {
	for refusal, next := range map[string]string{"CLUSTERDOWN no leader": "retry", "TIERLOST a segment": "halt"} {
		page := request(func(command string) resp.Value {
			switch {
			case strings.HasPrefix(command, "XINFO"):
				return resp.Array(resp.BulkString("recorded-first-entry-id"), resp.BulkString("1-0"), resp.BulkString("last-generated-id"), resp.BulkString("101-0"))
			case strings.HasPrefix(command, "XREVRANGE,s,+,"):
				return entriesOf(101, 87)
			}
			return resp.Err(refusal)
		}, "GET", "stream?key=s&filter=v", "", searchHeader, "0").Body.String()
		for _, want := range []string{`title="87-0"`, refusal, `data-search="` + next, `value="15"`, `until=86-18446744073709551615">Search on`} {
			if !strings.Contains(page, want) {
				t.Errorf("after %s, the page lacks %s", refusal, want)
			}
		}
	}
}
