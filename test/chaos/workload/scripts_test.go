package workload

import "testing"

func TestLedger(t *testing.T) {
	for _, tc := range []struct {
		name                 string
		moves, tokens, fresh int64
		faulty               bool
	}{
		{"the next move", 6, bankTokens, 1, false},
		{"both unknown moves have run", 8, bankTokens, 1, false},
		{"at rest", 5, bankTokens, 0, false},
		{"an acknowledged move is lost", 5, bankTokens, 1, true},
		{"a move ran twice, or was not undone", 9, bankTokens, 1, true},
		{"half of a script has run", 6, bankTokens - 1, 1, true},
	} {
		l := ledger{seen: 5, most: 7}
		if fault := l.check(tc.moves, tc.tokens, tc.fresh); (fault != "") != tc.faulty {
			t.Errorf("%s: %q", tc.name, fault)
		}
	}
}
