package shard

import (
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// slowRefusals is a machine whose refusals with the whole budget take half a second of the fake clock.
type slowRefusals struct{ streamMachine }

func (m slowRefusals) Apply(b kv.Batch, nowMS int64, cmds [][][]byte) ([]resp.Value, *resp.Value, error) {
	replies, refusal, err := m.streamMachine.Apply(b, nowMS, cmds)
	if m.Overspent() && !m.LastCall().Trial {
		time.Sleep(500 * time.Millisecond)
	}
	return replies, refusal, err
}

// A refused script pauses, and all replicas agree on its trials. Cheap calls, and those on other keys, go on.
func TestRefusedScriptPauses(t *testing.T) { onFakeClock(t, testRefusedScriptPauses) }

func testRefusedScriptPauses(t *testing.T) {
	c := newStreamCluster(t, "a", "b", "c")
	tune := c.tune
	c.tune = func(id string, cfg *Config) {
		tune(id, cfg)
		cfg.Machine, cfg.Level = slowRefusals{cfg.Machine.(streamMachine)}, func() uint8 { return level.TrialBudgets }
	}
	c.startAll()
	l := c.leader()
	const cheap, large, tooLarge = "1", "1e7", "1e9"
	want := func(key, bytes, part string) {
		t.Helper()
		got := l.mustDo(t, call.Write, "_EVAL", "string.rep('x', ARGV[1]) return redis.call('incr', KEYS[1])", "1", key, bytes, "")
		if !strings.Contains(got, part) {
			t.Fatalf("%s bytes on %s: %q, want %q", bytes, key, got, part)
		}
	}
	want("a", tooLarge, "see millrace script list.\r\n")
	want("a", large, "see millrace script list. (Repeated: the call gets its whole budget again in 5 s.)")
	want("b", large, ":1")
	want("a", cheap, ":1")

	before := l.shard.Status().Proposals
	for range 300 {
		want("a", tooLarge, "(Repeated")
	}
	if records := l.shard.Status().Proposals - before; records > 150 {
		t.Errorf("300 repetitions have made %d records", records)
	}
	time.Sleep(time.Second)
	want("a", tooLarge, "(Repeated")
	if stalls := l.shard.Status().Stalls; len(stalls) != 1 || stalls[0].Key != "a" || stalls[0].Refusals != 301 {
		t.Errorf("the status has %+v", stalls)
	}

	l.mustDo(t, call.Write, "_SETTING", "script-budget", "9")
	want("a", large, ":2")
	if stalls := l.shard.Status().Stalls; len(stalls) > 0 {
		t.Errorf("after a success, the status has %+v", stalls)
	}
	c.converge()
}
