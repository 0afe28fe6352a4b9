package format

import (
	"fmt"
	"testing"
)

// recordCalls are the XADDs of 100 bytes in a full record of many clients.
const recordCalls = 64

// benchRecord appends a record of XADDs to dst.
func benchRecord(dst []byte, cmds [][][][]byte) []byte {
	dst = AppendHeader(dst, Record{Origin: 1, Seq: 2, Term: 3, NowMS: 1_700_000_000_000}, len(cmds))
	for _, c := range cmds {
		dst = AppendCall(dst, Call{Commands: c})
	}
	return dst
}

func benchCalls() [][][][]byte {
	calls := make([][][][]byte, recordCalls)
	for i := range calls {
		calls[i] = [][][]byte{append(words("XADD", fmt.Sprint("stream:", i%16), "*", "v"), make([]byte, 100))}
	}
	return calls
}

// BenchmarkEncodeRecord writes a record into a buffer that is used again.
func BenchmarkEncodeRecord(b *testing.B) {
	calls := benchCalls()
	buf := benchRecord(nil, calls)
	b.SetBytes(int64(len(buf)))
	b.ReportAllocs()
	for b.Loop() {
		buf = benchRecord(buf[:0], calls)
	}
}

// BenchmarkDecodeRecord reads the same record, as each replica does.
func BenchmarkDecodeRecord(b *testing.B) {
	data := benchRecord(nil, benchCalls())
	b.SetBytes(int64(len(data)))
	b.ReportAllocs()
	for b.Loop() {
		if r, err := DecodeRecord(data); err != nil || len(r.Calls) != recordCalls {
			b.Fatal(len(r.Calls), err)
		}
	}
}
