package node

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"millrace/admin"
	"millrace/internal/protocol/call"
	"millrace/node/internal/leadercall"
	"millrace/node/offline"
	"millrace/stream/protocol"
)

// The last leader has left a mirror that is a minute behind, and the source hangs up.
func TestStalledMirrorIsNotHealthy(t *testing.T) {
	source, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	go func() {
		for c, err := source.Accept(); err == nil; c, err = source.Accept() {
			c.Close()
		}
	}()
	r := runNode(t, testConfig(t.TempDir()))
	if _, err := r.shards.CallSlot(t.Context(), 0, call.Write, "",
		[]string{"_MIRROR", "m", "following", "", source.Addr().String(), "c"},
		[]string{"_MIRROR", "m", "BEHIND", fmt.Sprint(time.Now().Add(-time.Minute).UnixMilli())}); err != nil {
		t.Fatal(err)
	}
	var rows []admin.Mirror
	if !leadercall.Await(t.Context(), func() bool {
		return json.Unmarshal(operateDo(r.Node, "mirror list").Str, &rows) == nil && strings.HasPrefix(rows[0].Problem, "the source: ")
	}) || rows[0].State != admin.Stalled {
		t.Fatalf("the list has %+v", rows)
	}
	stalled := func(p admin.Problem) bool { return p.Code == admin.MirrorStalled.Code }
	if st := r.Status(t.Context()); st.Healthy || !slices.ContainsFunc(st.Problems, stalled) {
		t.Errorf("the status has %v", st.Problems)
	}
	operateDo(r.Node, "mirror promote m")
	if st := r.Status(t.Context()); slices.ContainsFunc(st.Problems, stalled) {
		t.Errorf("after the promotion, the status has %v", st.Problems)
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}

func TestRestoreRaisesFences(t *testing.T) {
	lost := runNode(t, testConfig(t.TempDir()))
	m, dir, floor := lost.members.Table().Map(), t.TempDir(), protocol.FenceFloor(time.Now().UnixMilli())
	if err := lost.end(t); err != nil {
		t.Fatal(err)
	}
	if err := offline.Restore(dir, m, slog.New(slog.DiscardHandler), func(*pebble.DB) error { return nil }); err != nil {
		t.Fatal(err)
	}
	r := runNode(t, testConfig(dir))
	if v, err := r.shards.CallSlot(t.Context(), 0, call.Write, "s", []string{"XFENCE", "s"}); err != nil || uint64(v.Int) <= floor {
		t.Errorf("the first fence is %d, %v", v.Int, err)
	}
	if err := r.end(t); err != nil {
		t.Error(err)
	}
}
