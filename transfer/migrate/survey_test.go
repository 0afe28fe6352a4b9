package migrate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"millrace/admin"
	"millrace/resp"
)

// twoMasters returns a cluster with the masters a:1 and b:1, of which the user has named the first. keys has the
// databases with keys of each master that is within reach. Each answers INFO millrace with millrace.
func twoMasters(keys map[string][]uint64, millrace string) Redis {
	owner := func(first, last int64, host string) resp.Value {
		return resp.Array(resp.Int(first), resp.Int(last), resp.Array(resp.BulkString(host), resp.Int(1)))
	}
	serve := func(nc net.Conn, used []uint64) {
		var selected uint64
		in := resp.NewValueReader(bufio.NewReader(nc), 0)
		for v, err := in.ReadValue(); err == nil; v, err = in.ReadValue() {
			reply := resp.OK
			switch words := texts(v.Elems); strings.Join(words, " ") {
			case "INFO cluster":
				reply = resp.BulkString("cluster_enabled:1\r\n")
			case "INFO millrace":
				reply = resp.BulkString(millrace)
			case "INFO keyspace":
				var lines strings.Builder
				for _, n := range used {
					fmt.Fprintf(&lines, "db%d:keys=1,expires=0\r\n", n)
				}
				reply = resp.BulkString(lines.String())
			case "CLUSTER SLOTS":
				reply = resp.Array(owner(0, 8000, "a"), owner(8001, 16383, "b"))
			case "DBSIZE":
				if reply = resp.Int(0); slices.Contains(used, selected) {
					reply = resp.Int(1)
				}
			default: // SELECT
				selected, _ = strconv.ParseUint(words[1], 10, 64)
			}
			nc.Write(resp.Encode(reply, 2))
		}
	}
	return Redis{Addr: "a:1", Dial: func(_ context.Context, addr string) (net.Conn, error) {
		used, ok := keys[addr]
		if !ok {
			return nil, errors.New("out of reach")
		}
		client, server := net.Pipe()
		go serve(server, used)
		return client, nil
	}}
}

func TestEveryMasterIsAskedForItsDatabases(t *testing.T) {
	for _, c := range []struct {
		why      string
		keys     map[string][]uint64
		millrace string
		want     []uint64 // nil: an error
	}{
		{"each has its own", map[string][]uint64{"a:1": {0, 1}, "b:1": {2, 17}}, "", []uint64{0, 1, 2, 17}},
		{"a master is out of reach", map[string][]uint64{"a:1": {0}}, "", nil},
		{"one node of Millrace is enough", map[string][]uint64{"a:1": {0, 3}}, "cluster_id:c\r\n", []uint64{0, 3}},
	} {
		s, err := twoMasters(c.keys, c.millrace).survey(t.Context(), nil)
		maps.DeleteFunc(s, func(_ uint64, hasKeys bool) bool { return !hasKeys })
		if got := slices.Sorted(maps.Keys(s)); !slices.Equal(got, c.want) || (err != nil) != (c.want == nil) {
			t.Errorf("%s: %v, %v; want %v", c.why, got, err, c.want)
		}
	}
}

// Scan and Verify take their databases from eachDatabaseOf. It stops at one that has no place, before it needs the target.
func TestImportSeesDatabaseOfOtherMaster(t *testing.T) {
	im := NewImport(t.Context(), Options{AllDatabases: true, Renumber: Renumbering{0: 5}, Target: func(context.Context) (*admin.Conn, error) {
		return nil, errors.New("the target was asked")
	}})
	if err := im.Verify(twoMasters(map[string][]uint64{"a:1": {0}, "b:1": {17}}, "")); err == nil || !strings.Contains(err.Error(), "17") {
		t.Errorf("database 17 of the other master: %v", err)
	}
}
