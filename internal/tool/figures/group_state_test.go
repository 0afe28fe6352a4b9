package figures

import (
	"testing"

	"millrace/admin"
)

func TestAdviceCanBePasted(t *testing.T) {
	for stream, want := range map[admin.Text]string{
		"orders":            `orders g --dead-letter '{orders}:dead'`,
		"{millrace-db-3}in": `'{millrace-db-3}in' g --dead-letter '{millrace-db-3}in:dead'`,
		"ann's $x":          `'ann'\''s $x' g --dead-letter '{ann'\''s $x}:dead'`,
		"-y":                `'"-y"' g --dead-letter '{-y}:dead'`,
	} {
		g := admin.GroupInfo{Group: admin.Group{Stream: stream, Name: "g", State: "spent"}}
		if got := Advise(&g).Command; got != "millrace retry set "+want {
			t.Errorf("%v: %s", stream, got)
		}
	}
}
