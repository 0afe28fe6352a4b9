package node

import (
	"strings"
	"testing"
)

func TestUnfitHeirs(t *testing.T) {
	node := func(id, zone string, freeMiB uint64) NodeStatus {
		return NodeStatus{ID: id, State: "active", Locality: zone, Bytes: 100 << 20, DiskBytes: 1 << 30, DiskUsedBytes: 1<<30 - freeMiB<<20}
	}
	for _, c := range []struct {
		others     []NodeStatus
		heir, want string
	}{
		{[]NodeStatus{node("b", "zone=b", 60), node("c", "zone=a", 60)}, "", ""},
		{[]NodeStatus{node("b", "zone=b", 60), node("c", "zone=a", 59)}, "", "need 120 MiB, and only 119 MiB"},
		{[]NodeStatus{node("b", "zone=b", 900), node("c", "zone=a", 60)}, "c", "only 60 MiB"},
		{[]NodeStatus{node("b", "zone=b", 900)}, "b", "same place"},
		{[]NodeStatus{{ID: "b", State: "active"}}, "", ""},
		{[]NodeStatus{{ID: "b", State: "leaving", DiskBytes: 1 << 30}}, "", "only 0 MiB"},
	} {
		got := unfitHeirs(append(c.others, node("a", "zone=a", 900)), "a", c.heir)
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%+v, heir %q: %q, want %q", c.others, c.heir, got, c.want)
		}
	}
}
