package node

import (
	"strings"
	"testing"

	"millrace/admin"
)

func TestUnfitHeirs(t *testing.T) {
	node := func(id, zone string, freeMiB uint64) admin.NodeStatus {
		return admin.NodeStatus{ID: id, State: "active", Locality: zone, Bytes: 100 << 20, DiskBytes: 1 << 30, DiskUsedBytes: 1<<30 - freeMiB<<20}
	}
	for _, c := range []struct {
		others     []admin.NodeStatus
		heir, want string
	}{
		{[]admin.NodeStatus{node("b", "zone=b", 60), node("c", "zone=a", 60)}, "", ""},
		{[]admin.NodeStatus{node("b", "zone=b", 60), node("c", "zone=a", 59)}, "", "need 120 MiB, and only 119 MiB"},
		{[]admin.NodeStatus{node("b", "zone=b", 900), node("c", "zone=a", 60)}, "c", "only 60 MiB"},
		{[]admin.NodeStatus{node("b", "zone=b", 900)}, "b", "same place"},
		{[]admin.NodeStatus{{ID: "b", State: "active"}}, "", ""},
		{[]admin.NodeStatus{{ID: "b", State: "leaving", DiskBytes: 1 << 30}}, "", "only 0 MiB"},
	} {
		got := unfitHeirs(append(c.others, node("a", "zone=a", 900)), "a", c.heir)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v, heir %q: %q, want %q", c.others, c.heir, got, c.want)
		}
	}
}
