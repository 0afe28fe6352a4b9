package test

import (
	"fmt"
	"testing"

	"millrace/state/statetest"
)

// BenchmarkEntries measures the storage of entries: XADD with some entries a record, all to one
// of 16 streams, XREADGROUP that delivers ten entries which came in such records, and XRANGE of
// a hundred of them, before and after the memtable was flushed.
func BenchmarkEntries(b *testing.B) {
	for _, each := range []int{1, 16} {
		name := func(what string) string { return fmt.Sprintf("%s/record=%d", what, each) }
		b.Run(name("add"), func(b *testing.B) {
			r := nodeRig(b)
			b.ReportAllocs()
			b.ResetTimer()
			addRecords(r, b.N, each, hotStreams)
		})
		b.Run(name("readgroup"), func(b *testing.B) {
			r := nodeRig(b)
			r.Do("XGROUP CREATE s0 g 0 MKSTREAM")
			b.ReportAllocs()
			n := 0
			b.ResetTimer()
			for range b.N {
				if n%1000 == 0 {
					b.StopTimer()
					addRecords(r, 10_000, each, 1)
					b.StartTimer()
				}
				n++
				if v := r.Do("XREADGROUP GROUP g c NOACK COUNT 10 STREAMS s0 >"); len(v.Elems) == 0 {
					b.Fatal(v)
				}
			}
		})
		for _, flushed := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/flushed=%v", name("range"), flushed), func(b *testing.B) {
				const entries, count = 20_000, 100
				r := nodeRig(b)
				ids := addRecords(r, entries, each, 1)
				if flushed {
					if err := r.DB.Flush(); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportAllocs()
				i := 0
				for b.Loop() {
					i++
					v := r.Do(fmt.Sprintf("XRANGE s0 %s + COUNT %d", ids[i*997%(entries-count)], count))
					if len(v.Elems) != count {
						b.Fatal(v)
					}
				}
			})
		}
	}
}

// addRecords adds n entries with each of them a record, to some streams in turn, and returns their IDs.
func addRecords(r *statetest.Rig, n, each, streams int) []string {
	ids := make([]string, 0, n)
	var c counts
	for at := 0; len(ids) < n; at++ {
		r.NowMS++
		s := fmt.Sprintf("s%d", at%streams)
		cmds := make([][][]byte, 0, each)
		for range min(each, n-len(ids)) {
			cmds = append(cmds, statetest.Argv("XADD", s, "*", "data", hotValue))
		}
		for _, v := range record(r, &c, cmds) {
			ids = append(ids, string(v.Str))
		}
	}
	return ids
}
