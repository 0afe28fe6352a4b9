package shard

import (
	"fmt"
	"strings"
	"testing"

	"millrace/internal/format/intent"
)

// A step whose cause is an hour ahead runs at once, and leaves the shard's clock alone. No backup of a moment before its cause holds it.
func TestBackupEndsBeforeAStepWithALaterCause(t *testing.T) {
	onFakeClock(t, testBackupEndsBeforeAStepWithALaterCause)
}

func testBackupEndsBeforeAStepWithALaterCause(t *testing.T) {
	const nowMS, causeMS = 1_000_000, 1_000_000 + hourMS
	c := newTestCluster(t, "a", "b", "c")
	c.tune = func(id string, cfg *Config) {
		withStreams(id, cfg)
		cfg.Clock = func() int64 { return nowMS }
		cfg.Level = func() uint8 { return 4 }
	}
	c.startAll()
	name := streamNames(1)[0]
	c.write(c.ids, "XADD", name, "*", "f", "v")
	before := c.leader().shard.Applied()
	reply := c.write(c.ids, intent.CmdForget, "0", fmt.Sprint(causeMS), "")
	if want := fmt.Sprintf("*3\r\n:%d\r\n:%d\r\n", intent.Done, causeMS); !strings.HasPrefix(reply, want) {
		t.Fatalf("the step answers %q, want %q", reply, want)
	}
	if id := c.write(c.ids, "XADD", name, "*", "f", "v"); !strings.Contains(id, fmt.Sprint(nowMS, "-")) {
		t.Errorf("the next entry is %q", id)
	}
	for untilMS, wantCut := range map[int64]bool{causeMS - 1: true, causeMS: false} {
		c.eventually("the leader answers", func() bool {
			piece, _, cut, err := c.leader().shard.Records(before, untilMS)
			if held := strings.Contains(string(piece), intent.CmdForget); err == nil && (cut != wantCut || held == wantCut) {
				t.Errorf("until %d, the records are cut: %v, and hold the step: %v", untilMS, cut, held)
			}
			return err == nil
		})
	}
	c.converge()
	for _, id := range c.ids {
		v, err := c.nodes[id].shard.BackupView()
		if err != nil {
			t.Fatal(err)
		}
		if err := v.Close(); err != nil || v.ClockMS != causeMS {
			t.Errorf("the view of %s has the time %d, %v", id, v.ClockMS, err)
		}
	}
}
