package test

import (
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
	"millrace/stream/internal/store"
)

func TestAutoIDsTellRemindersApart(t *testing.T) {
	r := statetest.NewRig(t)
	const reminders = `
		XADD s IDMPAUTO p AT 1002000 * f v => "@1002000-1"
		XADD s IDMPAUTO p AT 1003000 * f v => "@1003000-2"
		XADD s IDMPAUTO p DELAY 4s * f v => "@1004000-3"
		XADD s IDMPAUTO p DELAY 4000 * f v => "@1004000-3"
		XADD s IDMPAUTO p DELAY 1002000 * f v => "@2002000-4"
		XADD s IDMPAUTO p * f v => "1000000-0"
		XADD s IDMPAUTO p DELAY 0 * f v => "1000000-0"
		XADD s IDMP p 1 DELAY 1h * f v => "@4600000-5"
		XADD s IDMP p 1 DELAY 2h * f v => "@4600000-5"`
	expectLines(r, reminders)
	r.NowMS += 5000 // the repeats come when three of them are due
	r.Do("_DUE")
	expectLines(r, reminders)
	expectLines(r, "XLEN s => :4")
}

func TestAutoIDsAcrossFinalizing(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Six)
	const before = `
		XADD s IDMPAUTO p AT 1002000 * f at => "@1002000-1"
		XADD s IDMPAUTO p DELAY 1m * f delay => "@1060000-2"
		XADD s IDMPAUTO p AT 999000 * f past => "1000000-0"`
	expectLines(r, before)
	expectLines(r, `XADD s IDMPAUTO p DELAY 2m * f delay => "@1060000-2"`) // as a replica of release 1.2 answers
	r.State.SetLevel(level.AutoIDsHaveTimes)
	r.NowMS += 5000
	expectLines(r, before)
	expectLines(r, `
		XADD s IDMPAUTO p AT 1009000 * f at => "@1009000-3"
		XADD s IDMPAUTO p DELAY 2m * f delay => "@1125000-4"
		XADD s IDMPAUTO p DELAY 1m * f past => "@1065000-5"`)
}

func TestAutoIDsOfRemindersAfterScale(t *testing.T) {
	for _, at := range []uint8{level.Six, level.AutoIDsHaveTimes} {
		r := statetest.NewRig(t)
		r.State.SetLevel(at)
		l := partitioned(r, "s", 2)
		expectLines(r, `@1.1 XADD {p0.0}s IDMPAUTO p DELAY 1h * k e => "@4600000-1000"`)
		r.NowMS += 5000
		setPart(r, "{p0.0}s", doubled(l), store.PhaseReady)
		expectLines(r, `
			@1.2 _XKNOWN {p0.0}s IDMPAUTO p DELAY 1h * k e => "@4600000-1000"
			@1.2 _XKNOWN {p0.0}s IDMPAUTO p DELAY 2h * k e => $-1`)
	}
}
