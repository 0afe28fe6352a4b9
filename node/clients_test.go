package node

import (
	"net"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/node/internal/leadercall"
)

// A producer that opens a connection for each entry is the busiest user, and has metrics until it is deleted.
func TestTrafficOfClosedConnections(t *testing.T) {
	b, client := consoleNode(t, func(*Config) {})
	ask := asker(t, client)
	dial := func() *admin.Conn {
		nc, err := net.Dial("tcp", b.n.members.Addrs.Client)
		if err != nil {
			t.Fatal(err)
		}
		return admin.NewConn(t.Context(), nc, 0)
	}
	const producer, entries = "shop\xff", 20
	ask("ACL SETUSER " + producer + " on >secret ~* +xadd")
	logIn, add := []string{"AUTH", producer, "secret"}, []string{"XADD", "s", "*", "f", strings.Repeat("x", 1000)}
	sent := int64(entries * len(admin.AppendCommand(admin.AppendCommand(nil, logIn...), add...)))
	for range entries {
		conn := dial()
		if replies, err := conn.Pipeline(logIn, add); err != nil || replies[1].IsErr() {
			t.Fatal(replies, err)
		}
		conn.Close()
	}

	conn := dial()
	defer conn.Close()
	var l admin.ClientList
	var err error
	closed := leadercall.Await(t.Context(), func() bool {
		l, err = conn.ClusterClients(admin.Query{Sort: "in", Desc: true, Count: 1})
		return err != nil || l.Users[0].Clients == 0 && l.Total == 2
	})
	if !closed || err != nil || l.Gaps() != "" || len(l.Rows) != 1 || l.Rows[0].InRate <= 0 {
		t.Fatalf("%+v, %v", l, err)
	}
	// The node may read a packet just before it settles its counts, and so give one log-in to the default user.
	if u := l.Users[0]; u.User != producer || u.Commands < 2*entries-1 || u.BytesIn < sent-sent/entries || u.BytesIn > sent || u.BytesOut == 0 || u.InRate <= 0 {
		t.Errorf("after %d bytes: %+v", sent, u)
	}
	b.want("clients?sort=in&desc=true", "", 200, `shop\xff`, "do/kill")
	for _, options := range []string{"SORT colour", "COUNT 1001", "DB 1", "LOCAL COUNT 1"} {
		if _, err := conn.Do(strings.Fields("MILLRACE CLIENTS " + options)...); !admin.Refused(err, "ERR") {
			t.Errorf("%s: %v", options, err)
		}
	}

	series := func() (n int) {
		for _, f := range scraped(t, b.n) {
			for _, m := range f.GetMetric() {
				if strings.Contains(m.String(), "shop") && m.GetCounter().GetValue() > 0 {
					n++
				}
			}
		}
		return n
	}
	if n := series(); n != 3 {
		t.Errorf("the producer has %d series", n)
	}
	ask("ACL DELUSER " + producer)
	if n := series(); n != 0 {
		t.Errorf("the deleted producer has %d series", n)
	}
}
