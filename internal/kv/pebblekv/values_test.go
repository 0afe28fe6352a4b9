package pebblekv

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestScanLeavesTheCacheAlone(t *testing.T) {
	const values, size = 4000, 1000
	opts := &pebble.Options{FS: vfs.NewMem(), FormatMajorVersion: pebble.FormatValueSeparation, CacheSize: 64 << 20}
	opts.Experimental.ValueSeparationPolicy = func() pebble.ValueSeparationPolicy {
		return pebble.ValueSeparationPolicy{Enabled: true, MinimumSize: 512, MaxBlobReferenceDepth: 100}
	}
	db, err := pebble.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	valueOf := func(i int) []byte { return bytes.Repeat(binary.BigEndian.AppendUint32(nil, uint32(i)), size/4) }
	for _, start := range []int{0, 1} { // so that the scan alternates between blob files
		for i := start; i < values; i += 2 {
			db.Set(valueOf(i)[:4], valueOf(i), pebble.NoSync)
		}
		if err := db.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	grownBy := func(n int) int64 {
		before := db.Metrics().BlockCache.Size
		it, _ := db.NewIter(nil)
		var v Values
		it.First()
		for i := range n {
			if !bytes.Equal(v.Of(it), valueOf(i)) {
				t.Fatalf("value %d is wrong: %v", i, it.Error())
			}
			it.Next()
		}
		if err := v.Close(it); err != nil {
			t.Fatal(err)
		}
		return db.Metrics().BlockCache.Size - before
	}
	grownBy(0)
	if grown := grownBy(10); grown < 10*size {
		t.Errorf("a short read has cached only %d bytes", grown)
	}
	for range 2 { // the second scan has the memory of the first
		if grown := grownBy(values); grown > values*size/10 {
			t.Errorf("a scan of %d bytes has cached %d", values*size, grown)
		}
	}
}
