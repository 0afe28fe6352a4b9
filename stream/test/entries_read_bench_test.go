package test

import (
	"fmt"
	"testing"

	"millrace/internal/kv/pebblekv"
	"millrace/resp"
	"millrace/state/statetest"
)

// BenchmarkReads measures reads of a few entries from random places of streams that have
// been flushed in part. Each read has a view of its own, and writes its reply.
func BenchmarkReads(b *testing.B) {
	const entries, each, reads = 400_000, 16, 1000
	r := nodeRig(b)
	ids := addRecords(r, entries, each, hotStreams)
	for _, bench := range []struct {
		name string
		argv func(stream, id string) [][]byte
	}{
		{"XLEN", func(s, _ string) [][]byte { return statetest.Argv("XLEN", s) }},
		{"XRANGE-1", func(s, id string) [][]byte { return statetest.Argv("XRANGE", s, id, id) }},
		{"XREAD-1", func(s, id string) [][]byte { return statetest.Argv("XREAD", "COUNT", "1", "STREAMS", s, id) }},
		{"XREAD-10", func(s, id string) [][]byte { return statetest.Argv("XREAD", "COUNT", "10", "STREAMS", s, id) }},
	} {
		b.Run(bench.name, func(b *testing.B) {
			var cmds [][][]byte
			for i := range reads {
				record := i * 7919 % (entries/each - 1000) // a record goes to one stream
				cmds = append(cmds, bench.argv(fmt.Sprintf("s%d", record%hotStreams), ids[record*each]))
			}
			var reply []byte
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				view := r.DB.NewSnapshot()
				v, refusal, err := r.State.Read(pebblekv.Reader{R: view}, r.NowMS, cmds[i%reads:i%reads+1])
				if err != nil || refusal != nil || v[0].IsErr() {
					b.Fatal(v, refusal, err)
				}
				reply = resp.AppendValue(reply[:0], v[0], 2)
				if err := view.Close(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
