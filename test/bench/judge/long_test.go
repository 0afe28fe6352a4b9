package main

import (
	"bytes"
	"compress/flate"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"millrace/internal/bench/wire"
	"millrace/resp"
)

// A batch that is sent again and again stays well-formed, and its values neither repeat nor compress.
func TestRenewedValues(t *testing.T) {
	const size, rounds = 101, 50
	sc, values := addScript(1, 2, size, []string{"s", "longer"}, false), wire.NewNoise()
	var all bytes.Buffer
	for range rounds {
		renew(values, sc.batches[0], sc.ends[0], size)
		for rest := sc.batches[0]; len(rest) > 0; {
			v, n, err := resp.ParseValue(rest)
			if err != nil || len(v.Elems) != 5 {
				t.Fatalf("%q: %v", rest, err)
			}
			all.Write(v.Elems[4].Str)
			rest = rest[n:]
		}
	}
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestCompression)
	w.Write(all.Bytes())
	w.Close()
	if all.Len() != 2*rounds*size || packed.Len() < all.Len() {
		t.Errorf("%d bytes of values compress to %d", all.Len(), packed.Len())
	}
}

// Three copies take 1,000 entries of 1 MiB in 10 s, and write some more afterwards.
func TestMeterSample(t *testing.T) {
	at := func(seconds, entries, writtenMiB int64) reading {
		return reading{at: time.Unix(seconds, 0), entries: entries, written: writtenMiB * mib, use: usage{cpu: time.Duration(seconds) * 3 * time.Millisecond}}
	}
	m := &meter{pids: make([]int, 3), size: mib, readings: []reading{at(0, 0, 50), at(1, 200, 1250), at(5, 800, 5000), at(6, 900, 6050), at(10, 1000, 7550)}}
	want := longFigures{Seconds: 10, Whole: price{100, 12, 3}, First: price{200, 5, 2}, Last: price{25, 40, 5}}
	got := m.sample(at(12, 1000, 9050))
	if *got.Long != want {
		t.Errorf("got %+v, want %+v", *got.Long, want)
	}

	long, _ := chosenRows("1k", false, false)
	peer := sample{Value: 400, Long: &longFigures{Whole: price{400, 6, 1}}}
	r := result{Systems: []label{{millrace, "M"}, {redis, "R"}}, Rows: []measured{{Key: "1k", Medians: map[string]sample{millrace: got, redis: peer}, row: long[0]}}}
	if table := strings.Join(strings.Fields(r.longTable()), " "); !strings.Contains(table, "| 1k | millrace | 10.0 | 100 | 0.25 | 12.0 | 2.00 | 3.00 | 200 / 25.0 | 2.00 / 5.00 |") {
		t.Error(table)
	}
}

func TestMeterEnds(t *testing.T) {
	writers := []lane{{step: func() (int, error) { return 10, nil }}}
	m := &meter{dir: t.TempDir(), most: 95}
	if err := m.run(t.Context(), writers, nil, time.Hour); err != nil || m.added.Load() != 100 {
		t.Errorf("at the bound: %d entries, %v", m.added.Load(), err)
	}
	m = &meter{dir: t.TempDir(), most: math.MaxInt64}
	failing := []lane{{step: func() (int, error) { return 0, errMalformed }}}
	if err := m.run(t.Context(), writers, failing, time.Hour); !errors.Is(err, errMalformed) {
		t.Errorf("beside a reader that fails: %v", err)
	}
}
