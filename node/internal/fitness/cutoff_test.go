package fitness

import (
	"context"
	"testing"
	"testing/synctest"
)

// Each character is half a second. The node is served (.), is behind a bad link (x), is isolated (i), or hears nobody (?); it is then ready (r) or not (N).
func TestCutOffVerdict(t *testing.T) {
	for _, tc := range []struct{ name, findings, want string }{
		{"leaderships move in time", "xxxxx.xxxxx", "rrrrrrrrrrr"},
		{"they cannot move", "xxxxxxx.", "rrrrrNNr"},
		{"all links flap", "i????i????i.", "rrrrrNNNNNNr"},
		{"the others return after an outage", "?????????i.", "rrrrrrrrrrr"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var c CutOff
			got := ""
			c.judge(ctx, func(context.Context) finding {
				sign := (tc.findings + "$")[len(got)]
				got += map[bool]string{true: "r", false: "N"}[c.Reason() == ""]
				if sign == '$' {
					cancel()
				}
				return map[byte]finding{'x': {why: "x", needs: behindLinkFindings}, 'i': {why: "i", needs: isolatedFindings}, '?': {unknown: true}}[sign]
			})
			if got[1:] != tc.want {
				t.Errorf("%s: %s, want %s", tc.name, got[1:], tc.want)
			}
		})
	}
}
