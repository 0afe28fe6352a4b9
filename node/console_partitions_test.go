package node

import "testing"

func TestConsolePartitions(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	ask("XPART CREATE orders 1 BY k")
	const newGroup = "do/new-group?key=orders"
	b.want(newGroup, formOf(b.want(newGroup, "group=g&from=start&ordered=k", 200, "ORDERED k")), 303)
	first := ask("XADD orders * k a")
	ask("XADD orders * k a")
	ask("XREADGROUP GROUP g c STREAMS orders >")
	ask("XPART SCALE orders 2")

	b.shows("groups", "orders")
	b.want("streams", "", 200, "orders", "!{p0.")
	b.want("stream?key=orders", "", 200, first, `id="partitions"`, "Waiting groups", "until it has caught up")
	b.want("stream?key=s", "", 200, "!artition")
	b.want("group?key=orders&group=g", "", 200, first, "<dt>Ordered by</dt><dd>k</dd>", "<dt>Parked</dt><dd>1</dd>")
}
