package test

import (
	"math"
	"slices"
	"strings"
	"testing"

	"millrace/internal/kv"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/rdb"
	"millrace/stream/streamid"
)

// parkedRig returns a rig in which 1-0 and 2-0 are pending, and 3-0 and 4-0 are parked behind them.
func parkedRig(t *testing.T) *statetest.Rig {
	r := statetest.NewRig(t)
	r.Do("XGROUP CREATE s g 0 MKSTREAM ORDERED k")
	fillOrdered(r, 1, 4, func(n int) string { return []string{"even", "odd"}[n%2] })
	wantOrdered(r, 1, 2)
	return r
}

func TestOrderedRestoreRefusals(t *testing.T) {
	payload := parkedRig(t).Do("DUMP s").Str
	for name, damage := range map[string]func(o *rdb.Order){
		"no field":             func(o *rdb.Order) { o.Field = nil },
		"a key is missing":     func(o *rdb.Order) { o.Keys = o.Keys[16:] },
		"a key pending twice":  func(o *rdb.Order) { copy(o.Keys, o.Keys[16:]) },
		"parked and pending":   func(o *rdb.Order) { o.Parked[0].MS = 2 },
		"parked twice":         func(o *rdb.Order) { o.Parked[0] = o.Parked[1] },
		"parked before passed": func(o *rdb.Order) { o.Parked[1].MS = 5 },
	} {
		v, err := rdb.Decode(slices.Clone(payload), rdb.Budget{Left: math.MaxInt})
		if err != nil {
			t.Fatal(err)
		}
		damage(v.Stream.Groups[0].Order)
		if got := statetest.NewRig(t).Run(statetest.Argv("RESTORE", "s", "0", string(rdb.EncodeStream(v.Stream)))); string(got.Str) != "ERR Bad data format" {
			t.Errorf("%s: RESTORE answers %s", name, got.Str)
		}
	}
	r := statetest.NewRig(t)
	r.State.SetLevel(2)
	if got := r.Run(statetest.Argv("RESTORE", "s", "0", string(payload))); !strings.Contains(string(got.Str), "needs feature level 3") {
		t.Errorf("at level 2, RESTORE answers %s", got.Str)
	}
}

func TestOrderedExportLosesNothing(t *testing.T) {
	r := parkedRig(t)
	var parked []streamid.ID
	err := state.Export(r.Reader(), 0, kv.Slots-1, r.NowMS, func([]byte) bool { return true }, func(k *rdb.Key) error {
		parked = k.Stream.Groups[0].Order.Parked
		return nil
	})
	if err != nil || len(parked) == 0 || parked[0].MS != 3 {
		t.Fatalf("the group is exported with the parked IDs %v, error %v", parked, err)
	}
}
