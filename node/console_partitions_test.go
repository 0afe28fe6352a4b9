package node

import (
	"strings"
	"testing"

	"millrace/node/internal/leadercall"
)

func TestConsolePartitions(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	ask("XPART CREATE orders 1 BY k")
	const newGroup = "do/new-group?key=orders"
	b.want(newGroup, formOf(b.want(newGroup, "group=g&from=start&ordered=k", 200, "ORDERED k")), 303)
	first := ask("XADD orders * k a")
	ask("XADD orders * k a")
	ask("XREADGROUP GROUP g c STREAMS orders >")
	ask("XGROUP CREATE orders idle 0")
	ask("XREADGROUP GROUP idle c COUNT 1 NOACK STREAMS orders >") // it stays before the cut, and so waits
	ask("XPART SCALE orders 2")

	b.shows("groups", "orders")
	b.want("streams", "", 200, "orders", "!{p0.")
	b.want("stream?key=orders", "", 200, first, `id="partitions"`, "Waiting groups", "until it has caught up",
		`data-label="Partition">0</span>`, `"Entries">2</td><td class="number" data-label="Most lag">1</td><td class="number" data-label="Pending">1<`)
	b.want("tail?key=orders", "", 200, `data-label="Partition">0</span>`)
	b.want("stream?key=s", "", 200, "!artition")
	b.want("group?key=orders&group=g", "", 200, first, "<dt>Ordered by</dt><dd>k</dd>", "<dt>Parked</dt><dd>1</dd>", `id="partitions"`)

	second := ask("XADD orders * k b") // crc32("b") is odd
	b.want("entry?key=orders&id="+second, "", 200, `data-label="Partition">1</span>`)
	ask("XGROUP CREATE capped g 0 MKSTREAM")
	ask("XADD capped MAXLEN 0 * k a")
	b.want("group?key=capped&group=g", "", 200, "The group has missed 1 entry")
	ask("ACL SETUSER ann on >pw ~orders +@read")
	b.want("login", "user=ann&password=pw", 303)
	b.want("stream?key=orders", "", 200, `data-label="Most lag">unknown<`, "~{p*}NAME")
}

// Only one of the partitions is held back, and both the page and the census must say so.
func TestConsoleLimits(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	ask("XPART CREATE jobs 2 BY k")
	ask("XGROUP CREATE jobs g 0 FAIR k MAX-PENDING 1 RATE 600/1m")
	ask("XADD jobs * k a")
	ask("XADD jobs * k a")
	ask("XREADGROUP GROUP g c STREAMS jobs >")
	if !leadercall.Await(t.Context(), func() bool { return strings.Contains(ask("MILLRACE GROUPS"), `"held_by":"max-pending"`) }) {
		t.Errorf("the census has %s", ask("MILLRACE GROUPS"))
	}
	b.want("group?key=jobs&group=g", "", 200, `id="limits"`, "<dd>600 in 1m</dd>", "<dd>max-pending, in at least one partition</dd>")
}
