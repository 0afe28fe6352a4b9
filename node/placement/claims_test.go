package placement

import "testing"

func TestClaimsAreRecordedInTurn(t *testing.T) {
	m := newMeta()
	for _, c := range []struct {
		after, next string
		want        Claims
	}{
		{"", "a", Claims{"a", ""}},
		{"", "b", Claims{"a", ""}},
		{"a", "c", Claims{"c", "a"}},
	} {
		m.must(t, "TIER.CLAIM", c.after, c.next)
		replies, _, err := m.Read(m.state, 1, [][][]byte{{[]byte("TIER.CLAIMS")}})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := DecodeClaims(replies[0].Str); got != c.want || err != nil {
			t.Errorf("%s after %q: %+v, want %+v: %v", c.next, c.after, got, c.want, err)
		}
	}
}
