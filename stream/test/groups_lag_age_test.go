package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/resp"
	"millrace/state/statetest"
)

const agesBeginMS = 1_800_000_000_000

// lagAgeIn returns the lag-ms of the first group in a reply of XINFO GROUPS key POLICY.
func lagAgeIn(policies resp.Value) resp.Value {
	row := policies.Elems[0].Elems
	return row[1+slices.IndexFunc(row, func(v resp.Value) bool { return string(v.Str) == "lag-ms" })]
}

// wantLagAge fails unless a read, a record and the census give the first group of s this lag-ms.
func wantLagAge(r *statetest.Rig, want string) {
	r.T.Helper()
	policy := statetest.Commands("XINFO GROUPS s POLICY")
	for source, got := range map[string]resp.Value{
		"a read":     lagAgeIn(r.Read(policy...)[0]),
		"a record":   lagAgeIn(r.Apply(policy...)[0]),
		"the census": r.Do("_CENSUSGROUPS s a").Elems[0].Elems[22],
	} {
		if text := resp.Print(got, 2); text != want {
			r.T.Fatalf("lag-ms is %s in %s, want %s", text, source, want)
		}
	}
}

// addEachSecond adds entries with the keys in a text to s. Each takes a second. It returns their IDs.
func addEachSecond(r *statetest.Rig, keys string) (ids []string) {
	for key := range strings.FieldsSeq(keys) {
		ids = append(ids, string(r.Do("XADD s * k "+key).Str))
		r.NowMS += 1000
	}
	return ids
}

func newAgesRig(t *testing.T, groupOptions string) *statetest.Rig {
	r := statetest.NewRig(t)
	r.NowMS = agesBeginMS
	r.Do("XGROUP CREATE s g 0 MKSTREAM " + groupOptions)
	return r
}

func TestLagAgeIsThatOfTheNextEntry(t *testing.T) {
	r := newAgesRig(t, "")
	wantLagAge(r, ":0")
	ids := addEachSecond(r, "a a a a a")
	wantLagAge(r, ":5000")
	r.Do("XREADGROUP GROUP g c COUNT 1 STREAMS s >")
	wantLagAge(r, ":4000")
	r.Do("XDEL s " + ids[1])
	wantLagAge(r, ":3000")
	r.Do("XTRIM s MAXLEN 2")
	wantLagAge(r, ":2000")
	r.Do("XREADGROUP GROUP g c STREAMS s >")
	wantLagAge(r, ":0")
	r.Do("XADD s * k a")
	wantLagAge(r, ":1")
}

func TestLagAgeOfParkedEntries(t *testing.T) {
	r := newAgesRig(t, "ORDERED k")
	ids := addEachSecond(r, "a a b a a")
	r.Do("XREADGROUP GROUP g c STREAMS s >")
	addEachSecond(r, "c")
	wantLagAge(r, ":5000")
	r.Do("XDEL s " + ids[1])
	wantLagAge(r, ":3000")
	r.Do("XTRIM s MAXLEN 2")
	wantLagAge(r, ":2000")
	r.Do("XDEL s " + ids[4])
	wantLagAge(r, ":1000")
}

func TestLagAgeOfRetries(t *testing.T) {
	r := newAgesRig(t, "")
	r.Do("XGROUP CFGSET s g ACK-TIMEOUT 10s")
	addEachSecond(r, "a")
	r.Do("XREADGROUP GROUP g c STREAMS s >")
	settle(r, 9000)
	wantLagAge(r, ":0")
	settle(r, 5000)
	wantLagAge(r, ":4000")
	addEachSecond(r, "a")
	wantLagAge(r, ":5000")
	r.Do("XREADGROUP GROUP g c COUNT 1 STREAMS s >")
	wantLagAge(r, ":1000")
}

func TestDelayIsNoPartOfLagAge(t *testing.T) {
	r := newAgesRig(t, "")
	r.Do("XADD s DELAY 1h * k a")
	r.NowMS += 3_599_000
	wantLagAge(r, ":0")
	settle(r, 1000)
	r.NowMS += 2000
	wantLagAge(r, ":2000")
}

func TestLagAgeOfIDsThatAreNoTimes(t *testing.T) {
	for _, id := range []uint64{7, agesBeginMS / 1000, agesBeginMS * 1000, 1<<64 - 1} {
		r := newAgesRig(t, "")
		r.Do(fmt.Sprintf("XADD s %d-0 k a", id))
		wantLagAge(r, "$-1")
		r.Do("XREADGROUP GROUP g c STREAMS s >")
		wantLagAge(r, ":0")
	}
}

// The rig loads no block here, so a call that needed one would fail.
func TestLagAgeOfColdEntries(t *testing.T) {
	r := newColdRig(newAgesRig(t, "ORDERED k"))
	r.blockEntries = 4
	ids := addEachSecond(r.Rig, "a a a a a a a a a")
	r.Do("XREADGROUP GROUP g c STREAMS s >")
	r.Do("XCFGSET s LOCAL-MAXAGE 1s")
	r.NowMS = agesBeginMS + 10_000
	settle(r.Rig, 2000)
	r.keep(0)
	if len(r.segments()) == 0 {
		t.Fatal("no entry is cold")
	}
	wantLagAge(r.Rig, ":11000")

	r.Do("XGROUP DESTROY s g")
	r.Do("XGROUP CREATE s g " + ids[3])
	r.State.Wishes()
	wantLagAge(r.Rig, ":8000") // the next entry begins a block

	r.Do("XGROUP SETID s g " + ids[4])
	r.State.Wishes()
	wantLagAge(r.Rig, "$-1") // it has waited for five to eight seconds
	r.NowMS += 100_000
	wantLagAge(r.Rig, ":105000")
	if wishes := r.State.Wishes(); len(wishes) > 0 {
		t.Errorf("the leader is asked to load %v", wishes)
	}
}

func TestLagAgeWaitsForItsLevel(t *testing.T) {
	r := statetest.NewRig(t)
	r.State.SetLevel(level.LagHasAge - 1)
	r.Do("XGROUP CREATE s g 0 MKSTREAM")
	replies := r.Apply(statetest.Commands("XINFO GROUPS s POLICY", "_CENSUSGROUPS s a")...)
	if policy := resp.Print(replies[0], 2); strings.Contains(policy, "lag-ms") {
		t.Errorf("the policy is %s", policy)
	}
	if n := len(replies[1].Elems[0].Elems); n != 22 {
		t.Errorf("the row of the census has %d elements", n)
	}
}
