package keeper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/kv/pebblekv"
	"millrace/internal/protocol/call"
	"millrace/node/tier"
	"millrace/resp"
	"millrace/state"
)

const grace = time.Hour

var ownID, otherID = strings.Repeat("a", 40), strings.Repeat("b", 40)

// rig is one shard without Raft, with its own clock, and a directory as its bucket.
type rig struct {
	t      *testing.T
	dir    string
	bucket *tier.Bucket
	values [][]byte // of stream s, whose IDs are 1-1, 2-1 and so on; nil for a deleted entry

	mu      sync.Mutex // guards the rest
	db      *pebble.DB
	state   *state.State
	nowMS   int64
	cluster Cluster
}

func newRig(t *testing.T) *rig {
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem()})
	must(t, err)
	t.Cleanup(func() { db.Close() })
	r := &rig{t: t, dir: filepath.Join(t.TempDir(), "bucket"), db: db, state: state.New(0, 16383), nowMS: 1e12}
	r.state.SetLevel(level.Three)
	r.cluster = Cluster{ID: ownID, Grace: grace, Owns: func(id string) bool { return id == ownID }}
	r.bucket, err = tier.Open(r.dir, "")
	must(t, err)
	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// keeper returns a keeper that has read the marker. If around is not nil, each command passes through it.
func (r *rig) keeper(around func(name string, run func() resp.Value) (resp.Value, error)) *Keeper {
	k := New(Config{
		Bucket: r.bucket, Led: func() []uint32 { return []uint32{1} }, Short: func(uint32) bool { return false }, Logger: slog.New(slog.DiscardHandler),
		MayUpload: func() bool { return true }, MayDelete: func(context.Context) error { return nil },
		Cluster: func() Cluster {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.cluster
		},
		SetMarker: func(_ context.Context, id string) error {
			r.cluster.Marker = id
			return nil
		},
		Do: func(_ context.Context, _ uint32, kind call.Kind, argv [][]byte) (resp.Value, error) {
			if around == nil {
				return r.run(kind, argv), nil
			}
			return around(string(argv[0]), func() resp.Value { return r.run(kind, argv) })
		},
	})
	must(r.t, k.Check(r.t.Context()))
	return k
}

// coldView is a view that fetches cold blocks.
type coldView struct {
	kv.Reader
	cold.Source
}

// run runs a command, and loads the blocks that a write misses.
func (r *rig) run(kind call.Kind, argv [][]byte) resp.Value {
	if kind == call.Write {
		v, miss := r.apply(argv)
		if miss == nil {
			return v
		}
		stored, err := r.bucket.Get(context.Background(), miss.Need[0])
		if err != nil {
			return resp.Err(err.Error())
		}
		r.apply(cold.LoadCommand(miss.Need[0], stored))
		return r.run(kind, argv)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reply(r.state.Read(coldView{pebblekv.Reader{R: r.db}, r.bucket.Source(context.Background())}, r.nowMS, [][][]byte{argv}))
}

func (r *rig) apply(argv [][]byte) (resp.Value, *cold.Miss) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := r.db.NewIndexedBatch()
	defer b.Close()
	v := r.reply(r.state.Apply(pebblekv.NewBatch(b), r.nowMS, [][][]byte{argv}))
	miss := r.state.Missed()
	if err := errors.Join(r.state.Flush(pebblekv.NewBatch(b)), b.Commit(pebble.NoSync)); err != nil {
		r.t.Error(err)
	}
	r.state.Committed()
	return v, miss
}

func (r *rig) reply(replies []resp.Value, refusal *resp.Value, err error) resp.Value {
	switch {
	case err != nil:
		r.t.Error(err)
		return resp.Err(err.Error())
	case refusal != nil:
		return *refusal
	}
	v, _, _ := resp.ParseValue(resp.AppendValue(nil, replies[0], 2))
	return v
}

func (r *rig) do(kind call.Kind, line string, more ...[]byte) resp.Value {
	r.t.Helper()
	v := r.run(kind, append(bytes.Fields([]byte(line)), more...))
	if v.IsErr() {
		r.t.Fatalf("%s: %s", line, v.Str)
	}
	return v
}

// add adds n entries of 32 KiB to stream s, which keeps 1 MiB on the disk.
func (r *rig) add(n int) {
	for range n {
		value := make([]byte, 32<<10)
		rand.NewChaCha8([32]byte{byte(len(r.values))}).Read(value)
		r.values = append(r.values, value)
		r.do(call.Write, fmt.Sprintf("XADD s %d-1 f", len(r.values)), value)
		if len(r.values) == 1 {
			r.do(call.Write, "XCFGSET s LOCAL-MAXBYTES 1048576")
		}
	}
}

func (r *rig) pass(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.nowMS += d.Milliseconds()
}

// work does all uploads, sweeps and collections that are due, and returns the result of the collection.
func (r *rig) work(k *Keeper) (spared, error) {
	t := newTerm(r.t.Context(), 1)
	defer t.end()
	for range 20 {
		_, busy, err := k.pollPage(t, nil)
		must(r.t, err)
		if !busy && len(k.queue.jobs) == 0 {
			return k.collectAll(t)
		}
		for len(k.queue.jobs) > 0 {
			k.runJob(<-k.queue.jobs)
		}
	}
	r.t.Fatal("the work does not end")
	return spared{}, nil
}

// settle works before and after the grace passes.
func (r *rig) settle(k *Keeper) {
	for range 3 {
		_, err := r.work(k)
		must(r.t, err)
		r.pass(grace)
	}
}

func (r *rig) objects() []string {
	objects, err := r.bucket.List(r.t.Context())
	must(r.t, err)
	return slices.Sorted(maps.Keys(objects))
}

// check compares the entries with those that were added, and the objects with the manifest.
func (r *rig) check() {
	r.t.Helper()
	var got [][]byte
	for _, e := range r.do(call.Read, "XRANGE s - +").Elems {
		got = append(got, e.Elems[1].Elems[1].Str)
	}
	if want := slices.DeleteFunc(slices.Clone(r.values), func(v []byte) bool { return v == nil }); !slices.EqualFunc(got, want, bytes.Equal) {
		r.t.Errorf("the %d entries are not the %d that were added", len(got), len(want))
	}
	page, err := cold.ParseSegments(r.run(call.Read, cold.SegmentsCommand(nil)))
	must(r.t, err)
	var used []string
	for _, s := range page.Segments {
		used = append(used, s.Object)
	}
	if slices.Sort(used); len(used) == 0 || !slices.Equal(r.objects(), used) {
		r.t.Errorf("the bucket has %v, and the manifest %v", r.objects(), used)
	}
}
