package cli

import "testing"

func TestBar(t *testing.T) {
	for want, of := range map[string][2]uint64{
		"[                    ]   0 %": {0, 0}, "[=====               ]  25 %": {1, 4}, "[====================] 100 %": {7, 7},
	} {
		if got := Bar(of[0], of[1]); got != want {
			t.Errorf("%v: %s, want %s", of, got, want)
		}
	}
}
