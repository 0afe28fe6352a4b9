package tiering

import (
	"strings"
	"testing"

	"millrace/admin"
)

func TestTierVerdict(t *testing.T) {
	// A node has no bucket (-), a bucket that it cannot use (!), or a good one (+). The letters are its identities. ? is silent.
	for _, tc := range []struct {
		why, nodes string // this node comes first
		cold       bool
		want       tierVerdict
	}{
		{"alone", "+a", true, tierVerdict{uploads: true, settled: true}},
		{"all agree", "+a +a +a", true, tierVerdict{uploads: true, settled: true}},
		{"another node is wrong", "+a +x +a", true, tierVerdict{uploads: true, settled: true}},
		{"no answers yet", "+a ? ?", true, tierVerdict{}},
		{"a wrong identity", "+x +a +a", true, tierVerdict{unfit: true}},
		{"a wrong identity before the first upload", "+x +a +a", false, tierVerdict{unfit: true}},
		{"a wrong identity, and a silent node", "+x +a ?", true, tierVerdict{}},
		{"no identity", "+ +a +a", true, tierVerdict{unfit: true}},
		{"the first node that encrypts", "+a + +", true, tierVerdict{unfit: true}},
		{"the first step of a rotation", "+ab +a +a", true, tierVerdict{uploads: true, settled: true}},
		{"the second step of a rotation", "+ba +ab +ab", true, tierVerdict{uploads: true, settled: true}},
		{"the second step without the first", "+ba +a +a", true, tierVerdict{unfit: true}},
		{"the only bucket", "+ - -", false, tierVerdict{}},
		{"a wrong bucket", "! + +", true, tierVerdict{uploads: true, unfit: true}},
		{"a wrong bucket before the first upload", "! + +", false, tierVerdict{uploads: true, unfit: true}},
		{"an outage", "! ! !", true, tierVerdict{uploads: true}},
		{"no bucket", "- + +", true, tierVerdict{unfit: true}},
		{"no bucket yet", "- + +", false, tierVerdict{}},
		{"no bucket any more", "- - +", false, tierVerdict{settled: true}},
	} {
		words := strings.Fields(tc.nodes)
		f := tierFacts{nodes: len(words), inUse: true, reaches: words[0][0] == '+', haveCold: tc.cold}
		for i, word := range words {
			n := admin.TierNode{Node: string(rune('0' + i)), Bucket: "bucket"}
			switch word[0] {
			case '?':
				continue
			case '-':
				n.Bucket = ""
			case '!':
				n.Unreachable = "no marker"
			}
			for _, id := range word[1:] {
				n.Identities = append(n.Identities, admin.Text(id))
			}
			f.answers = append(f.answers, n)
		}
		f.own = f.answers[0]
		if got := f.judge(); got != tc.want {
			t.Errorf("%s: %+v, want %+v", tc.why, got, tc.want)
		}
	}
}
