package router

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"millrace/internal/base/sizes"
)

// partsOf returns parts of the given sizes, each filled with its number.
func partsOf(lengths []int) (parts [][]byte) {
	for i, n := range lengths {
		parts = append(parts, bytes.Repeat([]byte{byte(i)}, n))
	}
	return parts
}

// The test needs a real socket, and so the real clock, because only TCP has vectored writes.
func TestVectoredWrites(t *testing.T) {
	const k = 1 << 10
	for _, tc := range []struct {
		name    string
		lengths []int
		writes  int64
	}{
		{"replies that fit the buffer", []int{13 * k, 13 * k}, 1},
		{"four ranges", []int{13 * k, 13 * k, 13 * k, 13 * k}, 1},
		{"empty and small ones between", []int{30 * k, 0, 5, 30 * k, 5}, 1},
		{"small ones are collected", slices.Repeat([]int{k / 2}, 128), 2},
		{"a write ends at Burst", slices.Repeat([]int{sizes.Burst / 8}, 17), 3},
		{"a large one goes alone", []int{20 * k, 20 * k, sizes.Large + 1, 5}, 3},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newRig(t, 1, nil)
			c := g.dial()
			c.want("PING", "+PONG")
			p := g.r.clients()[0].pipe
			eventually(t, "the reply is counted", func() bool { return p.sock.BytesOut.Load() > 0 })
			before, parts := g.r.stats.net.Writes.Load(), partsOf(tc.lengths)
			want := bytes.Join(parts, nil)
			w, sent := &writer{pipe: p, large: &largeLimiter{budget: p.mem.budget, pipe: p}}, make(chan bool, 1)
			go func() { sent <- w.putAll(parts) }()
			got := make([]byte, len(want))
			if _, err := io.ReadFull(c.nc, got); err != nil || !<-sent || !bytes.Equal(got, want) {
				t.Fatalf("the client has not got the parts: %v", err)
			}
			if n := g.r.stats.net.Writes.Load() - before; n != tc.writes {
				t.Errorf("%d writes, want %d", n, tc.writes)
			}
		})
	}
}
