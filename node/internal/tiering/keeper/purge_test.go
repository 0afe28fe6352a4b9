package keeper

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"

	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

func TestUploadIsListedUntilItEnds(t *testing.T) {
	r := newRig(t)
	r.add(40)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	var k *Keeper
	var listed []string
	k = r.keeper(func(name string, run func() resp.Value) (resp.Value, error) {
		if listed = k.Uploading(); len(listed) != 1 || k.AwaitUploads(ended) == nil {
			t.Errorf("at %s, nobody waits for the uploads %v", name, listed)
		}
		return run(), nil
	})
	k.runJob(job{newTerm(t.Context(), 1), "s"})
	if len(listed) == 0 || !slices.Equal(listed, r.objects()) || len(k.Uploading()) > 0 {
		t.Errorf("listed %v and then %v; the bucket has %v", listed, k.Uploading(), r.objects())
	}
	must(t, k.AwaitUploads(ended))
}

// A stream is deleted during its upload, whose object arrives late and is not discarded.
func TestCollectNowWaitsForUpload(t *testing.T) {
	r, k := garbageRig(t)
	silence := errors.New("a node does not answer")
	silent := func(context.Context) ([]string, error) { return nil, silence }
	r.do(call.Write, "_TIERSWEEP")
	must(t, k.CollectNow(t.Context(), 1, 0, silent)) // a committed segment needs no other node

	late := ownID + "/late"
	r.values = nil
	r.add(40)
	r.run(call.Write, cold.BeginCommand([]byte("s"), late, 0))
	r.do(call.Write, "DEL s")
	r.do(call.Write, "_TIERSWEEP")
	if err := k.CollectNow(t.Context(), 1, 0, silent); !errors.Is(err, silence) {
		t.Fatalf("with a silent node: %v", err)
	}
	looks := 0
	must(t, k.CollectNow(t.Context(), 1, 0, func(ctx context.Context) ([]string, error) {
		if looks++; looks == 1 {
			return []string{late}, nil
		}
		return []string{ownID + "/other"}, r.bucket.Put(ctx, late, func(io.Writer) error { return nil })
	}))
	if looks != 2 || len(r.objects()) > 0 {
		t.Errorf("after %d looks, the bucket has %v", looks, r.objects())
	}
}
