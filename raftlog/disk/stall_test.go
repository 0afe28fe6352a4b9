package disk

import (
	"log/slog"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// TestFailingStall checks that retries end the process only if they hold writes up for long.
func TestFailingStall(t *testing.T) {
	for _, c := range []struct {
		name   string
		events string // "wait" takes six seconds
		want   []Class
	}{
		{"a full disk holds writes up", "begin full wait full wait full", []Class{Full}},
		{"a lack of files holds writes up", "begin starved wait wait starved", []Class{Starved}},
		{"writes go on", "full wait wait full", nil},
		{"room comes in time", "begin full wait full end wait wait full", nil},
		{"two short stalls", "begin full wait end begin wait full wait full", nil},
		{"a long stall fails once", "begin wait wait full", nil},
		{"failures before the stall", "full wait wait begin full", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got []Class
				o := Options{Logger: slog.New(slog.DiscardHandler)}
				l := o.eventListener(func(err error) { got = append(got, Classify(err)) }, func() bool { return true })
				do := map[string]func(){
					"begin":   func() { l.WriteStallBegin(pebble.WriteStallBeginInfo{}) },
					"end":     l.WriteStallEnd,
					"full":    func() { l.BackgroundError(syscall.ENOSPC) },
					"starved": func() { l.BackgroundError(syscall.EMFILE) },
					"wait":    func() { time.Sleep(6 * time.Second) },
				}
				for event := range strings.FieldsSeq(c.events) {
					do[event]()
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("the process ends with %v, want %v", got, c.want)
				}
			})
		})
	}
}
