package admin

import (
	"slices"
	"testing"
)

func TestTierDifferences(t *testing.T) {
	with := func(uploads int64, identities ...Text) TierNode {
		return TierNode{Bucket: "/cold", Uploads: uploads, Identities: identities}
	}
	cold := Cold{ColdSegments: 1}
	for _, c := range []struct {
		name string
		a, b TierNode
		want []string
	}{
		{"the bucket is given up", TierNode{}, TierNode{}, nil},
		{"one node has got the bucket", with(0), TierNode{}, []string{"node b tier-settings-differ"}},
		{"cold entries elsewhere", TierNode{Bucket: "/cold", Cold: cold}, TierNode{}, []string{"node b tier-unreachable"}},
		{"cold entries of its own", with(0), TierNode{Unreachable: "no --tier", Cold: cold}, []string{"node b tier-unreachable"}},
		{"one node has got an identity", with(0, "old"), with(1), []string{"node b tier-settings-differ"}},
		{"it has used the identity", with(1, "old"), with(1), []string{"node b tier-identity-missing"}},
		{"each has its own identity", with(0, "old"), with(1, "new"), []string{"node a tier-identity-missing", "node b tier-settings-differ"}},
		{"first step of a rotation", with(1, "old", "new"), with(1, "old"), nil},
		{"second step of a rotation", with(1, "new", "old"), with(1, "old", "new"), nil},
		{"the first step was left out", with(1, "new", "old"), with(1, "old"), []string{"node b tier-identity-missing"}},
	} {
		c.a.Node, c.b.Node = "a", "b"
		var got []string
		for _, p := range (&Tier{Nodes: []TierNode{c.a, c.b}}).Problems() {
			got = append(got, string(p.Subject)+" "+p.Code)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestTierNodeState(t *testing.T) {
	for want, n := range map[string]TierNode{
		"ok":            {Bucket: "/cold", UploadFailures: 1},
		"no bucket":     {},
		"unreachable":   {Bucket: "/cold", Unreachable: "not mounted", LastError: "not mounted"},
		"segments lost": {Bucket: "/cold", Lost: []Text{"missing"}},
		"failing":       {Bucket: "/cold", LastError: "read-only file system"},
	} {
		if got := n.State(); got != want {
			t.Errorf("%+v: %q, want %q", n, got, want)
		}
	}
}
