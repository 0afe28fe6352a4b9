package console

import (
	"strings"
	"testing"

	"millrace/resp"
)

// The shares show although the census does not have the group.
func TestGroupPageShowsShares(t *testing.T) {
	word := resp.BulkString
	page := request(func(command string) resp.Value {
		switch {
		case strings.Contains(command, "XINFO") && strings.Contains(command, "GROUPS"):
			return resp.Array(resp.Array(word("name"), word("g"), word("max-pending"), resp.Int(24), word("held-by"), word("max-pending")))
		case strings.Contains(command, "XINFO") && strings.Contains(command, "STREAM"):
			return resp.Array(word("partitions"), resp.Int(12))
		}
		return resp.Err("NOPERM")
	}, "GET", "group?key=s&group=g", "").Body.String()
	if !strings.Contains(page, "24 (up to 2 in each of 12 partitions)") || !strings.Contains(page, "max-pending, in at least one partition") {
		t.Errorf("the page lacks the shares:\n%s", page)
	}
}
