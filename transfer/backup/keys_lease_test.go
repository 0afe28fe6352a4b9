package backup

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/node/offline"
	"millrace/router/fanout"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/state/pop"
	"millrace/stream/protocol"
	"millrace/stream/rdb"
)

// An export has the elements of all kinds of pops whose replies were not confirmed, in their old places.
func TestVisitKeysReturnsLeases(t *testing.T) {
	t.Parallel()
	source, c := startNode(t)
	for _, line := range []string{
		"CONFIG SET pop-lease 3600", "RPUSH ends a b c d", "EXPIRE ends 1800", "RPUSH emptied a b", "RPUSH {m}from a b", "ZADD z 1 a 2 b 3 c",
	} {
		do(c, line)
	}
	r := must(Init(t.Context(), directory(t.TempDir()), nil))
	p, n := createNext(t, r, source).point(), newTestNode(t)
	m := must(r.Map(t.Context(), p))
	must(0, offline.Restore(n.config.DataDir, m, slog.New(slog.DiscardHandler), func(db *pebble.DB) error {
		must(0, r.Rebuild(t.Context(), p, db))
		scratch := scratchOf(db, m)
		for i, one := range [][2]string{
			{"ends", "BLPOP ends 0"}, {"ends", "BLPOP ends 0"}, {"ends", "BRPOP ends 0"}, {"emptied", "BLMPOP 0 1 emptied RIGHT COUNT 2"},
			{"{m}", "BLMOVE {m}from {m}to LEFT LEFT 0"}, {"z", "BZPOPMIN z 0"}, {"z", "BZMPOP 0 1 z MAX COUNT 2"},
		} {
			must(fanout.Ask(scratch, []byte(one[0]), call.Write, pop.Wrap(pop.LeaseID{byte(i)}, fanouttest.Words(one[1]))))
		}
		return nil
	}))
	if left := do(n.start(), "EXISTS emptied z"); left != "0" {
		t.Fatalf("the pops have left %s keys", left)
	}

	check := func(p *Point, sel Selection, want map[string]string) {
		t.Helper()
		got := map[string]string{}
		must(0, r.VisitKeys(t.Context(), p, sel, func(view kv.Reader, shard *state.State, name []byte) error {
			return shard.ExportKey(view, time.Now().UnixMilli(), name, false, func(k *rdb.Key, _ *protocol.Partitioning) error {
				got[string(name)] = fmt.Sprint(elementsOf(k), k.ExpireAtMS != 0)
				return nil
			})
		}))
		if !maps.Equal(got, want) {
			t.Errorf("the keys are %v, want %v", got, want)
		}
	}
	checkAll := func(_ context.Context, p *Point) error {
		all := map[string]string{"ends": "[a b c d] true", "emptied": "[a b] false", "{m}from": "[b] false", "{m}to": "[a] false", "z": "[a b c] false"}
		check(p, Selection{Wanted: func([]byte) bool { return true }, Most: true}, all)
		isEmptied := func(name []byte) bool { return string(name) == "emptied" }
		check(p, Selection{Wanted: isEmptied}, map[string]string{"emptied": all["emptied"]})
		check(p, Selection{Wanted: isEmptied, Names: [][]byte{[]byte("emptied")}}, map[string]string{"emptied": all["emptied"]})
		return nil
	}
	leasing := Source{Nodes: []Dialer{n.dial}}
	r = must(Init(t.Context(), directory(t.TempDir()), nil))
	must(0, r.Present(t.Context(), leasing, checkAll))
	must(0, checkAll(t.Context(), createNext(t, r, leasing).point()))
}

// elementsOf returns the elements of a list, or the members of a sorted set.
func elementsOf(k *rdb.Key) (all []string) {
	for _, m := range k.ZSet {
		all = append(all, string(m.Name))
	}
	if k.Elements != nil {
		for e := range k.Elements {
			all = append(all, string(e))
		}
	}
	return all
}
