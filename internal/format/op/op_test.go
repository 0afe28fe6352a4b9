package op

import (
	"strings"
	"testing"
)

// The Raft log stores the writes among these commands, and nodes of other releases read all of them.
func TestArguments(t *testing.T) {
	b := func(s string) []byte { return []byte(s) }
	claim := Claim{b("g"), b("c"), b("CLAIM"), b("10")}
	for want, cmd := range map[string]Command{
		"_CONFIRM r1 r2":                Confirm([][]byte{b("r1"), b("r2")}),
		"_KEYS a* 100":                  Keys(b("a*"), 100),
		"_MARK 7 1000":                  Mark(7, 1000),
		"_SETPOLICIES a b":              SetPolicies(b("a"), b("b")),
		"_SETTING pop-lease 5":          Setting("pop-lease", b("5")),
		"_SLOTNAMES 12 0 50":            SlotNames(12, b("0"), 50),
		"_WATCHED a 1 b -2":             Watched([]Watch{{b("a"), 1}, {b("b"), -2}}),
		"_XCHANGE s DEL":                XChange(b("s"), [][]byte{b("DEL")}),
		"_XREVIEWED 3 seal GROUP g":     XReviewed(b("3"), b("seal"), [][]byte{b("XREADGROUP"), b("GROUP"), b("g")}),
		"_XSUMMARY -1 4096":             XSummary(-1, 4096),
		"_XSURVEY p g c CLAIM 10 1-0 8": claim.Survey(b("p"), b("1-0"), 8),
		"_XRETAKE p g c CLAIM 10":       claim.Retake(b("p")),
		"_MIRROR m BEHIND 9":            MirrorBehind("m", 9),
		"_MIRROR m RENEW 9":             MirrorRenew("m", 9),
		"_MIRRORCHANGE s 1 2 3 DEL":     MirrorChange("s", 1, 2, 3, []string{"DEL"}),
		"_MIRRORED s 1 5-0 3":           Mirrored("s", 1, b("5-0"), 3),
		"_MIRRORPART p 1 5-0 3 2":       MirrorPart("p", 1, b("5-0"), 3, 2),
	} {
		if got := strings.Join(cmd.Strings(), " "); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
