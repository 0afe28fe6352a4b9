package state_test

import (
	"fmt"
	"testing"

	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/state/statetest"
)

const (
	stepHourMS = 3_600_000
	stepYearMS = 365 * 24 * stepHourMS
)

// newStepRig runs some commands at the right time.
func newStepRig(t *testing.T, lines ...string) resetRig {
	r := resetRig{statetest.NewRig(t), t}
	r.NowMS = rightMS
	r.all(lines...)
	return r
}

// stepAhead lets the clock step ahead, and does the work that is due then.
func (r resetRig) stepAhead(ms int64) {
	r.t.Helper()
	r.Commit(func(b kv.Batch) error { return r.State.ClockStepped(b, r.NowMS+ms, ms) })
	r.pass(ms)
}

func (r resetRig) wantLength(n int64) {
	r.t.Helper()
	if got := r.Do("XLEN s").Int; got != n {
		r.t.Fatalf("%d entries, want %d", got, n)
	}
}

func TestAgesWaitForAReset(t *testing.T) {
	for _, id := range []string{"*", "1-1"} {
		for _, stepMS := range []int64{2 * stepHourMS, stepYearMS} {
			r := newStepRig(t, "XADD s "+id+" f v", "XCFGSET s TRIM-MAXAGE 1h")
			r.stepAhead(stepMS)
			r.all("XADD s * f v")
			r.State.Reset() // as after a restart
			r.pass(stepHourMS / 2)
			r.reset()
			r.wantLength(2)
			r.pass(stepHourMS + 1)
			r.wantLength(0)
		}
	}
}

// Entries go at their true age, whether they are from before a step or after it.
func TestAgesGoOnAfterAStep(t *testing.T) {
	r := newStepRig(t, "XADD s * f v", "XCFGSET s TRIM-MAXAGE 1h")
	r.pass(stepHourMS / 2)
	r.stepAhead(stepYearMS)
	r.all("XADD s * f v")
	r.changesAfter(stepHourMS/2+1, "XLEN s", "1")
	r.pass(stepHourMS/2 - 1)
	r.wantLength(1)
	r.pass(1000)
	r.wantLength(0)
}

// Later steps neither end the wait for the first one nor prolong it, however many they are.
func TestWaitAfterAStepEnds(t *testing.T) {
	r := newStepRig(t, "XADD s * f v", "XCFGSET s TRIM-MAXAGE 30d")
	r.stepAhead(stepYearMS)
	r.pass(stepHourMS)
	r.stepAhead(48 * stepHourMS)
	for range 20 {
		r.stepAhead(10_000)
	}
	r.pass(keyspace.StepWaitMS - 2*stepHourMS)
	r.wantLength(1)
	r.pass(stepHourMS)
	r.wantLength(0)
}

func TestPolicyThatIsSetAfterAStep(t *testing.T) {
	r := newStepRig(t, "XADD s * f v")
	r.stepAhead(stepYearMS)
	r.all("XCFGSET s TRIM-MAXAGE 30d")
	r.pass(stepHourMS)
	r.wantLength(1)
}

func TestUntilWaitsForAReset(t *testing.T) {
	schedule := fmt.Sprint("XSCHED SET s beat EVERY 1h UNTIL ", rightMS+72*stepHourMS, " * f v")
	wantSchedules := func(r resetRig, n int) {
		t.Helper()
		if got := len(r.Do("XSCHED LIST s").Elems); got != n {
			t.Fatalf("%d schedules, want %d", got, n)
		}
	}
	stepped := func() resetRig {
		r := newStepRig(t, schedule)
		r.stepAhead(stepYearMS)
		r.pass(2 * stepHourMS)
		r.wantLength(1) // for the runs that the step has skipped
		return r
	}

	r := stepped()
	r.reset()
	r.changesAfter(stepHourMS, "XLEN s", "2")

	r = stepped()
	r.pass(keyspace.StepWaitMS)
	r.wantLength(1)
	wantSchedules(r, 0)

	r = stepped()
	r.all("XSCHED SET s beat EVERY 1h * f v")
	r.changesAfter(stepHourMS, "XLEN s", "2")

	r = newStepRig(t)
	r.NowMS -= stepHourMS
	r.all(fmt.Sprint("XSCHED SET s beat EVERY 1h UNTIL ", rightMS, " * f v"))
	r.stepAhead(stepYearMS)
	r.reset() // to a time at which it has really ended
	wantSchedules(r, 0)
}

func TestEmptyStreamsWaitAfterAStep(t *testing.T) {
	r := newStepRig(t, "XADD s MAXLEN 0 * f v", "XCFGSET s DELETE-EMPTY 1h")
	r.pass(stepHourMS / 2)
	r.stepAhead(stepYearMS)
	r.changesAfter(stepHourMS/2, "EXISTS s", "0")
}

func TestEmptyStreamsCountFromAReset(t *testing.T) {
	r := newResetRig(t)
	r.all("XADD s MAXLEN 0 1-1 f v", "XCFGSET s DELETE-EMPTY 1h", "XADD late MAXLEN 0 * f v", "XCFGSET late DELETE-EMPTY 1h")
	r.reset()
	r.changesAfter(stepHourMS, "EXISTS s", "0")
	r.changesAfter(wrongMS+1-r.NowMS, "EXISTS late", "0") // until then, a new stream would give its last ID again
}
