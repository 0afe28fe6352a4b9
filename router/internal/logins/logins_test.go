package logins

import (
	"net/netip"
	"testing"
	"time"
)

// The first 20 wrong passwords from an address have no effect. Each one more makes the next
// attempts from there wait 100 ms longer, up to 1 s. A debt ends with time.
func TestLoginWaits(t *testing.T) {
	var l Debts
	bad, good := netip.MustParsePrefix("192.0.2.1/32"), netip.MustParsePrefix("192.0.2.2/32")
	now := time.Unix(1000, 0)
	want := func(from netip.Prefix, d time.Duration) {
		t.Helper()
		if got := l.Wait(from, now); got != d {
			t.Errorf("an attempt from %v waits %v, want %v", from, got, d)
		}
	}
	want(bad, 0)
	for range 20 {
		l.Failed(bad, now)
	}
	want(bad, 0)
	l.Failed(bad, now)
	want(bad, 100*time.Millisecond)
	for range 1000 {
		l.Failed(bad, now)
	}
	want(bad, time.Second)
	want(good, 0)
	now = now.Add(2 * time.Second)
	want(bad, 0)
	l.Forget(now)
	if len(l.debts) != 1 {
		t.Errorf("%d debts are left, want 1: it lasts a second more", len(l.debts))
	}
	now = now.Add(2 * time.Second)
	l.Forget(now)
	if len(l.debts) != 0 {
		t.Errorf("%d debts are left, want 0", len(l.debts))
	}
}

// However many addresses guess, the memory for their debts is bounded.
func TestLoginDebtsAreBounded(t *testing.T) {
	var l Debts
	now := time.Unix(1000, 0)
	for i := range 2 * maxLoginDebts {
		l.Failed(netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)}), 32), now)
	}
	if len(l.debts) > maxLoginDebts+1 {
		t.Errorf("%d debts, want %d at most", len(l.debts), maxLoginDebts+1)
	}
}
