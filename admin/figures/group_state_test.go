package figures

import (
	"strings"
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
		g := admin.GroupInfo{Stream: stream, Name: "g", State: "spent"}
		if got := Advise(&g).Command; got != "millrace retry set "+want {
			t.Errorf("%v: %s", stream, got)
		}
	}
}

func TestAdviceFitsTheCause(t *testing.T) {
	for want, g := range map[string]admin.GroupInfo{
		"group delete s g":                                           {Group: admin.Group{State: "losing-entries"}},
		"retention set s --refs acked":                               {Group: admin.Group{State: "losing-entries", Consumers: 1}, PolicyTrims: true},
		"XADD s MAXLEN '~' LENGTH ACKED '*' FIELD VALUE":             {Group: admin.Group{State: "losing-entries", Consumers: 1}},
		"XREADGROUP GROUP g WORKER COUNT 1 BLOCK 5000 STREAMS s '>'": {Group: admin.Group{State: "no-consumers"}},
		"retry set s g --ack-timeout 1h":                             {Group: admin.Group{State: "stalled", Parked: 1}},
		"retry set s g --max-deliveries 5": {
			Group: admin.Group{State: "stalled", OldestPendingMS: 30_000}, Retry: admin.Retry{DeadLetter: "d"},
		},
		"retry set s g --max-deliveries 5 --dead-letter '{s}:dead'": {
			Group: admin.Group{State: "stalled", Parked: 1}, Retry: admin.Retry{AckTimeoutMS: 1000},
		},
	} {
		g.Stream = "s"
		g.Name = "g"
		if got := Advise(&g).Command; strings.TrimPrefix(got, "millrace ") != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
