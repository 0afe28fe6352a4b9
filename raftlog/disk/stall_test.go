package disk

import (
	"errors"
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

func TestFailureIsReported(t *testing.T) {
	for events, want := range map[string]string{
		"flush-full":                  "fails",
		"flush-starved":               "fails",
		"flush-full flush":            "none",
		"flush-full flush-empty":      "none",
		"compaction-full":             "none",
		"begin":                       "none",
		"flush-full begin":            "holds",
		"begin flush-full":            "holds",
		"begin compaction-full":       "holds",
		"begin compaction-full end":   "none",
		"begin flush-full flush end":  "none",
		"flush-full compaction-full":  "fails",
		"begin flush-starved end":     "fails",
		"compaction-full begin":       "none",
		"begin compaction-full flush": "holds",
	} {
		var last *Failure
		o := Options{Logger: slog.New(slog.DiscardHandler), Events: Events{Failure: func(f *Failure) { last = f }}}
		l := o.eventListener(func(err error) { t.Errorf("%s: %v", events, err) }, func() bool { return true })
		flush := func(err error) { l.FlushEnd(pebble.FlushInfo{Done: true, Err: err}) }
		do := map[string]func(){
			"begin":           func() { l.WriteStallBegin(pebble.WriteStallBeginInfo{}) },
			"end":             l.WriteStallEnd,
			"flush":           func() { flush(nil) },
			"flush-empty":     func() { flush(errors.New("pebble: empty table")) },
			"flush-full":      func() { flush(syscall.ENOSPC); l.BackgroundError(syscall.ENOSPC) },
			"flush-starved":   func() { flush(syscall.EMFILE); l.BackgroundError(syscall.EMFILE) },
			"compaction-full": func() { l.BackgroundError(syscall.ENOSPC) },
		}
		for event := range strings.FieldsSeq(events) {
			do[event]()
		}
		got := "none"
		if last != nil {
			got = map[bool]string{false: "fails", true: "holds"}[last.HoldsWrites]
		}
		if got != want {
			t.Errorf("%s: %s, want %s", events, got, want)
		}
	}
}
