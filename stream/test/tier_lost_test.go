package test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
)

// used returns all segments with live entries.
func (r *coldRig) used() (all []cold.UsedSegment) {
	r.T.Helper()
	for cursor := []byte(nil); ; {
		page, err := cold.ParseUsed(r.readCold(cold.UsedCommand(cursor))[0])
		if err != nil {
			r.T.Fatal(err)
		}
		if all, cursor = append(all, page.Segments...), page.Next; len(cursor) == 0 {
			return all
		}
	}
}

// Each subset of four blocks is dropped. The first block is trimmed in part, and the third has a gap and a pending entry.
func TestDropLostBlocks(t *testing.T) {
	for lost := 1; lost < 16; lost++ {
		t.Run(fmt.Sprintf("%04b", lost), func(t *testing.T) {
			r := allCold(t, 16, 10)
			r.State.SetLevel(level.Four)
			r.wantReply("XTRIM s MINID 2", ":1")
			r.wantReply("XDEL s 12", ":1")
			r.wantReply("XGROUP CREATE s late 0", "OK")
			var refs []cold.Ref
			var want []string
			for i, ref := range r.used()[0].LiveRefs() {
				if lost>>i&1 == 1 {
					refs = append(refs, ref)
					continue
				}
				for ms := max(ref.First.MS, 2); ms <= ref.Last.MS; ms++ {
					if ms != 12 {
						want = append(want, fmt.Sprint(ms, "-0"))
					}
				}
			}
			elsewhere := slices.Clone(refs)
			elsewhere[0].Object = "c/other"
			for i, step := range []struct {
				refs    []cold.Ref
				dropped int
			}{{elsewhere, 0}, {refs, 14 - len(want)}, {refs, 0}} {
				if v := r.write(cold.DropCommand([]byte("s"), step.refs))[0]; v.IsErr() || v.Int != int64(step.dropped) {
					t.Fatalf("step %d drops %d entries %s, want %d", i, v.Int, v.Str, step.dropped)
				}
				r.Check(t)
			}
			for _, s := range r.used() {
				if left := s.LiveRefs(); len(left) != 4-len(refs) {
					t.Errorf("the blocks %v are left", left)
				}
			}
			var got []string
			for range 4 { // a read may end with its block
				got = append(got, regexp.MustCompile(`\d+-0`).FindAllString(r.show("XREADGROUP GROUP late c STREAMS s >"), -1)...)
			}
			if !slices.Equal(got, want) {
				t.Errorf("a group gets %v, want %v", got, want)
			}
			r.do("XAUTOCLAIM s g c 0 0")
			r.keep(0)
			r.wantReply("XLEN s", fmt.Sprint(":", len(want)))
			r.wantObjects(min(len(want), 1))
		})
	}
}

func TestUsedSegmentsInPages(t *testing.T) {
	r := allCold(t, 4, 0)
	r.State.SetLevel(level.Four)
	for i := range 200 {
		r.age(fmt.Sprint("s", i), 1, 1)
	}
	r.keep(0)
	keys := make(map[string]bool)
	used := r.used()
	for _, s := range used {
		keys[string(s.Key)] = true
	}
	if len(used) != 201 || len(keys) != 201 || !keys["s"] {
		t.Errorf("%d segments of %d streams, want 201 of each", len(used), len(keys))
	}
}
