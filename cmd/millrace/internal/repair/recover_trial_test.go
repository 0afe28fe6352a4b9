package repair

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// TestWatchTrial shows which ends of the child blame a record. The child is a shell script.
func TestWatchTrial(t *testing.T) {
	const runs = `echo '{"Running":7}'; `
	for _, tc := range []struct {
		name, script string
		patience     time.Duration
		index        uint64
		why          string // in the failure, or in the error if index is 0
	}{
		{"a record halts", runs + `echo '{"Result":{"Index":7,"Why":"panic"}}'`, time.Hour, 7, "panic"},
		{"a record ends the process", `echo '{"Running":6}'; ` + runs + "exit 2", time.Hour, 7, "exit status 2"},
		{"a record uses up the memory", runs + "kill -9 $$", time.Hour, 7, "killed"},
		{"a record never ends", runs + "read never", time.Millisecond, 7, "still ran"},
		{"the disk fails", runs + "exit 11", time.Hour, 0, "could not be tried"},
		{"an end before the first record", "exit 1", time.Hour, 0, "could not be tried"},
		{"an end after the last record", runs + `echo '{}'; kill -9 $$`, time.Hour, 0, "could not be tried"},
	} {
		got, err := watchTrial(t.Context(), exec.CommandContext(t.Context(), "sh", "-c", tc.script), tc.patience)
		if err != nil {
			got.Why = err.Error()
		}
		if got.Index != tc.index || (err != nil) != (tc.index == 0) || !strings.Contains(got.Why, tc.why) {
			t.Errorf("%s: %+v, %v", tc.name, got, err)
		}
	}

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if got, err := watchTrial(interrupted, exec.CommandContext(t.Context(), "sh", "-c", runs+"kill -9 $$"), time.Hour); err == nil {
		t.Errorf("an interrupt blames a record: %+v", got)
	}
}
