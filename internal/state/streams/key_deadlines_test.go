package streams_test

import (
	"fmt"
	"testing"
)

// TestExpiryTogether lets many names expire in the same millisecond. No _EXPIRE may pass the
// tombstones of those before it.
func TestExpiryTogether(t *testing.T) {
	r := newRig(t)
	r.nowMS = 1000
	const names = 5000
	for i := range names {
		r.do(fmt.Sprintf("SET n%d v PXAT 2000", i))
	}
	r.nowMS = 2000
	for r.do("_DBSIZE").Int > 0 {
		before := r.do("_DBSIZE").Int
		if n := r.passed("_EXPIRE"); n > 1000 {
			t.Fatalf("with %d names left, _EXPIRE passes %d records", before, n)
		}
		if r.do("_DBSIZE").Int == before {
			t.Fatalf("_EXPIRE leaves %d names", before)
		}
	}
	r.check(t)
}

// TestExpiryClockBehind gives a name a deadline that is before those that _EXPIRE has reached. That
// happens if the clock of a new leader is behind.
func TestExpiryClockBehind(t *testing.T) {
	r := newRig(t)
	r.nowMS = 1000
	for i := range 300 {
		r.do(fmt.Sprintf("SET n%d v PXAT 2000", i))
	}
	r.nowMS = 2000
	r.do("_EXPIRE")
	r.nowMS = 1500
	r.do("SET a v PXAT 2000")
	r.nowMS = 2000
	r.do("_EXPIRE")
	r.check(t)
	if n := r.do("_DBSIZE").Int; n != 0 {
		t.Errorf("_EXPIRE leaves %d names", n)
	}
}
