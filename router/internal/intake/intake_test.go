package intake

import (
	"testing"
	"testing/synctest"
	"time"

	"millrace/internal/base/account"
)

func TestTurnPassesOn(t *testing.T) {
	const limit, stall = 8 << 20, 30 * time.Second
	synctest.Test(t, func(t *testing.T) {
		in := New(account.New(limit), stall)
		if in.Await(limit/freeShare, nil) != nil {
			t.Error("input within the free share has needed a turn")
		}
		first, began := in.Await(limit, nil), time.Now()
		if !in.Holds(first) {
			t.Fatal("the first large input has not got the turn")
		}
		second := in.Await(limit, nil)
		if waited := time.Since(began); waited != stall/30 || in.Holds(first) {
			t.Errorf("a client that sends nothing has kept the turn for %v, want %v", waited, stall/30)
		}
		in.Release(second)
		if in.Taken() {
			t.Error("the turn was released, and is still taken")
		}
	})
}
