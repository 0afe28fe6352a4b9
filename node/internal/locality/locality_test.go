package locality

import (
	"strings"
	"testing"
)

func TestWithin(t *testing.T) {
	for places, want := range map[string]bool{
		"": true, "region=eu": true, "zone=a": true, "region=eu,zone=a": true,
		"region=e": false, "region=EU": false, "region=eu,zone=b": false, "rack=1": false,
	} {
		if got := Within("region=eu,zone=a", places); got != want {
			t.Errorf("%q: %t", places, got)
		}
	}
	if Within("", "zone=a") {
		t.Error("a node without a locality is in a zone")
	}
}

func TestAvoidableMajority(t *testing.T) {
	for _, c := range []struct{ what, voters, others, want string }{
		{"spread", "z=a z=b z=c", "z=a", ""},
		{"a third zone is free", "z=a z=a z=b", "z=c", "z=a"},
		{"one of two zones always has a majority", "z=a z=a z=a", "z=b z=b", ""},
		{"two of five are no majority", "z=a z=a z=b z=b z=c", "z=d", ""},
		{"three of five", "z=a z=a z=a z=b z=c", "z=b", "z=a"},
		{"the other zones have too few nodes", "z=a z=a z=a z=b z=c", "z=a", ""},
		{"zones of one region", "r=eu,z=a r=eu,z=a r=eu,z=b", "r=eu,z=c", "r=eu,z=a"},
		{"regions come first", "r=eu,z=a r=eu,z=a r=us,z=a", "r=ap,z=a", "r=eu"},
		{"zones of equal names in two regions", "r=eu,z=a r=us,z=a r=ap,z=a", "r=eu,z=b r=eu,z=c", ""},
		{"a node without a locality is far from all", "z=a z=a z=b", "", "z=a"},
		{"no localities", "  ", "", ""},
		{"one voter", "z=a", "z=b ", ""},
	} {
		voters := strings.Split(c.voters, " ")
		if got := AvoidableMajority(voters, append(strings.Split(c.others, " "), voters...)); got != c.want {
			t.Errorf("%s: %q, want %q", c.what, got, c.want)
		}
	}
}
