package test

import (
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
	"millrace/stream/internal/store"
)

func TestPartitionIDs(t *testing.T) {
	r := statetest.NewRig(t)
	partitioned(r, "s", 2)
	expectLines(r, `
		@1.1 XADD {p1.0}s * k b => "1000000-1"
		XADD {p1.0}s * k b k d => "1000000-1001"
		@1.1 XADD {p0.0}s * other field => "1000000-0"
		@1.1 _XCLOSE 1000000-1001 {p0.0}s {p1.0}s => +OK
		@1.1 XADD {p0.0}s * k d => "1000000-2000"
		@1.1 _XCLOSE 1000005-3000 {p1.0}s => +OK
		@1.1 _XCLOSE 1000002-0 {p1.0}s => +OK
		@1.1 XADD {p1.0}s * k b => "1000005-3001"
		@1.1 _XCLOSE 1000005-999999000 {p0.0}s {p1.0}s => +OK
		@1.1 XADD {p0.0}s * k d => "1000006-0"
		@1.1 XADD {p1.0}s * k b => "1000005-999999001"
		@1.1 XADD {p1.0}s * k b => "1000006-1"
		@1.1 _XCLOSE 1000007-18446744073709551615 {p1.0}s => +OK
		@1.1 XADD {p1.0}s * k b => "1000008-1"
		@1.1 _XCLOSE 18446744073709551615-0 {p1.0}s => -ERR Invalid
		@1.1 _XCLOSE x {p1.0}s => -ERR Invalid
		_XCLOSE 2000000-0 {p1.0}s s => -ERR not a partition`)
	r.NowMS += 100
	expectLines(r, `@1.1 XADD {p1.0}s * k b => "1000100-1"`)
}

func TestPartitionDelays(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.Three)
	l := partitioned(r, "s", 2)
	expectLines(r, `
		@1.1 XADD {p1.0}s IDMP p 1 DELAY 10 * k b => "@1000010-1"
		@1.1 XADD {p1.0}s DELAY 10 * k b => "@1000010-1001"
		@1.1 XADD {p0.0}s DELAY 10 * k d => "@1000010-1000"
		@1.1 XADD {p0.0}s DELAY 10 * k b => -WRONGPART
		@1.1 _XKNOWN {p1.0}s IDMP p 1 DELAY 10 * k b => "@1000010-1"
		@1.1 _XCLOSE 1000020-0 {p1.0}s => +OK`)
	setPart(r, "{p1.0}s", l, store.PhaseScaling)
	expectLines(r, `
		@1.1 XADD {p1.0}s DELAY 10 * k b => -TRYAGAIN
		@1.1 XADD {p1.0}s IDMP p 1 DELAY 10 * k b => "@1000010-1"
		@1.1 XADD {p1.0}s DELAY 0 * k b => "1000020-1"`)
	r.NowMS += 10
	r.Do("_DUE")
	expectLines(r, `
		XRANGE {p1.0}s (1000020-1 + => [["1000020-1001", ["k", "b"]], ["1000020-2001", ["k", "b"]]]
		XRANGE {p0.0}s - + => [["1000010-0", ["k", "d"]]]`)
	r.State.SetLevel(level.Four)
	expectLines(r, `@1.1 XADD {p1.0}s DELAY 10 * k b => "@1000020-2001"`)
}

func TestKnownAfterScale(t *testing.T) {
	r := statetest.NewRig(t)
	l := partitioned(r, "s", 2)
	expectLines(r, `
		@1.1 XADD {p0.0}s IDMP p 1 * k e => "1000000-0"
		@1.1 XADD {p0.0}s IDMPAUTO p * k e => "1000000-1000"`)
	r.NowMS += 50_000
	setPart(r, "{p0.0}s", doubled(l), store.PhaseReady)
	expectLines(r, `
		@1.2 _XKNOWN {p0.0}s IDMP p 1 * k e => "1000000-0"
		@1.2 _XKNOWN {p0.0}s IDMPAUTO p * k e => "1000000-1000"
		@1.2 _XKNOWN {p0.0}s IDMP p 2 * k e => $-1
		@1.2 _XKNOWN {p0.0}s IDMP p 2 * k => -ERR wrong number
		_XKNOWN missing IDMP p 2 * k e => -ERR not a partition`)
	r.NowMS += 99_999
	expectLines(r, "@1.2 _XKNOWN {p0.0}s IDMP p 1 * k e => $-1")
	r.NowMS++
	expectLines(r, "@1.2 _XKNOWN {p0.0}s IDMP p 1 * k e => :0")
}

// A name may become a root or a partition after a group has named it as its DEAD-LETTER.
func TestNoForeignLettersInPartitionedStreams(t *testing.T) {
	for dead, tag := range map[string]string{"s": "{s}", "{p0.0}s": "{p0.0}"} {
		r := statetest.NewRig(t)
		names := strings.NewReplacer("jobs", tag+"jobs", "dead", dead)
		expectLines(r, names.Replace(`
			XADD jobs 1-1 k b => "1-1"
			XGROUP CREATE jobs g 0 => +OK
			XGROUP CFGSET jobs g ACK-TIMEOUT 1s MAX-DELIVERIES 1 DEAD-LETTER dead => +OK
			XREADGROUP GROUP g c STREAMS jobs > => [`))
		partitioned(r, "s", 2)
		r.NowMS += 2000
		r.Do("_DUE")
		expectLines(r, names.Replace(`
			XLEN {p0.0}s => :0
			XPENDING jobs g => [:1,`))
	}
}
