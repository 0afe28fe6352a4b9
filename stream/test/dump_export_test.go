package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/router/fanout/fanouttest"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/rdb"
)

// exportedIDs returns the IDs of the entries that an export finds in some slots. It has all blocks but those of the object lost.
func (r *coldRig) exportedIDs(first, last uint16, lost string, segments []cold.Segment) (ids []string, err error) {
	view := coldView{r.Reader(), make(map[cold.Ref]*cold.Block)}
	for _, s := range segments {
		for _, ref := range s.Refs() {
			if s.Object == lost {
				continue
			}
			if view.blocks[ref], err = ref.Decode(r.fetch(ref)); err != nil {
				r.T.Fatal(err)
			}
		}
	}
	err = state.Export(view, first, last, r.NowMS, func([]byte) bool { return true }, func(k *rdb.Key) error {
		for c := range k.Chunks {
			for _, e := range c.Entries {
				ids = append(ids, e.ID.String())
			}
		}
		return nil
	})
	return ids, err
}

// TestExportOfColdPartitions has so many shards that most partitions lie in a section that two shards share.
func TestExportOfColdPartitions(t *testing.T) {
	c := &changeRig{fanouttest.New(t, 300, 1000), t}
	c.change("XPART CREATE s 16 BY k", "XCFGSET s LOCAL-MAXAGE 10s")
	var want []string
	for i := range 100 {
		c.Sleep(1)
		want = append(want, c.add(fmt.Sprint(i)))
	}
	r := newColdRig(&statetest.Rig{T: t, DB: c.DB()})
	r.blockEntries = 2
	var segments []cold.Segment
	for _, s := range c.Shards {
		r.State, r.NowMS = s.State, s.NowMS
		settle(r.Rig, 0)
		settle(r.Rig, 60_000)
		r.keep(0)
		segments = append(segments, r.segments()...)
	}
	if len(segments) != 16 {
		t.Fatalf("%d segments", len(segments))
	}
	shard, _ := c.ShardOf(kv.Slot([]byte("s")))
	root := c.Shards[shard]
	if got, err := r.exportedIDs(root.First, root.Last, "", segments); err != nil || !slices.Equal(got, want) {
		t.Errorf("the export has %v, want %v: %v", got, want, err)
	}
	for _, s := range segments {
		got, err := r.exportedIDs(root.First, root.Last, s.Object, segments)
		if !strings.Contains(fmt.Sprint(err), "not at hand") || !slices.Equal(got, want[:len(got)]) {
			t.Errorf("without %s, the export has %v: %v", s.Object, got, err)
		}
	}
}

func TestExportWithoutManifest(t *testing.T) {
	r := agedRig(t, 10)
	r.keep(0)
	home := kv.SectionSlot(0, kv.Slot([]byte("s")))
	if err := r.DB.DeleteRange(kv.SystemKey(home, kv.SystemSegment), kv.SystemKey(home, kv.SystemSegment+1), nil); err != nil {
		t.Fatal(err)
	}
	if got, err := r.exportedIDs(0, kv.Slots-1, "", nil); err == nil {
		t.Errorf("the export has %v, and no error", got)
	}
}
