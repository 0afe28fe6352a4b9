package keeper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"millrace/internal/format/cold"
	"millrace/internal/protocol/call"
	"millrace/node/tier"
	"millrace/resp"
)

// workloads leave one upload due.
var workloads = map[string]func(*rig){
	"one page":  func(r *rig) { r.add(36) },
	"two pages": func(r *rig) { r.add(70) },
	"rewrite": func(r *rig) {
		r.add(70)
		r.settle(r.keeper(nil))
		r.do(call.Write, "XDEL s 3-1")
		r.values[2] = nil
		r.pass(grace)
	},
}

// eachStep runs a test before and after each command of each workload's upload. The test reports whether it has reached its step.
func eachStep(t *testing.T, test func(r *rig, step int) bool) {
	for name, prepare := range workloads {
		for step, reached := 0, true; reached; step++ {
			t.Run(fmt.Sprint(name, " ", step), func(t *testing.T) {
				reached = false
				r := newRig(t)
				prepare(r)
				if reached = test(r, step); !reached && step < 8 {
					t.Errorf("the upload has only %d steps", step)
				}
			})
		}
	}
}

// TestLeaderStops stops a leader at each step, while another one finishes the work and collects the garbage. The first
// check sees what a dead leader leaves behind, and the second what a paused one does when it wakes up.
func TestLeaderStops(t *testing.T) {
	eachStep(t, func(r *rig, step int) bool {
		passed := 0
		stop := func() {
			if passed++; passed == step+1 {
				r.settle(r.keeper(nil))
				r.check()
			}
		}
		old := r.keeper(func(_ string, run func() resp.Value) (resp.Value, error) {
			stop()
			defer stop()
			return run(), nil
		})
		old.runJob(job{newTerm(r.t.Context(), 1), "s"})
		r.settle(r.keeper(nil))
		r.check()
		return passed > step
	})
}

// TestCommandInDoubt loses each command of an upload, or its reply.
func TestCommandInDoubt(t *testing.T) {
	eachStep(t, func(r *rig, step int) bool {
		commands := 0
		k := r.keeper(func(_ string, run func() resp.Value) (resp.Value, error) {
			if commands++; commands != step/2+1 {
				return run(), nil
			}
			if step%2 == 1 {
				run()
			}
			return resp.Value{}, call.ErrInDoubt
		})
		k.runJob(job{newTerm(r.t.Context(), 1), "s"})
		r.settle(r.keeper(nil))
		r.check()
		return commands > step/2
	})
}

// garbageRig returns a rig with one object, whose stream was just deleted.
func garbageRig(t *testing.T) (*rig, *Keeper) {
	r := newRig(t)
	k := r.keeper(nil)
	r.add(40)
	r.settle(k)
	r.do(call.Write, "DEL s")
	return r, k
}

func (r *rig) expect(k *Keeper, objects int, left spared) {
	r.t.Helper()
	if got, err := r.work(k); err != nil || got != left || len(r.objects()) != objects {
		r.t.Fatalf("spared %+v, objects %v, %v; want %+v and %d objects", got, r.objects(), err, left, objects)
	}
}

func TestGraceAndHolds(t *testing.T) {
	r, k := garbageRig(t)
	died := uint64(r.nowMS)
	r.pass(grace - time.Millisecond)
	r.expect(k, 1, spared{})
	r.pass(time.Millisecond)
	must(t, r.bucket.PutHold(t.Context(), tier.Hold{Name: "during", FromMS: died - 1}))
	must(t, r.bucket.PutHold(t.Context(), tier.Hold{Name: "after", FromMS: died + uint64(grace.Milliseconds())}))
	r.expect(k, 1, spared{held: 1})
	must(t, r.bucket.Release(t.Context(), "during"))

	damaged := filepath.Join(r.dir, "holds", "damaged")
	must(t, os.WriteFile(damaged, []byte("?"), 0o600))
	if _, err := r.work(k); err == nil || len(r.objects()) != 1 {
		t.Fatalf("with an unreadable hold: %v, objects %v", err, r.objects())
	}
	must(t, os.Remove(damaged))
	r.expect(k, 0, spared{})
	if s := k.Stats(); s.Uploads != 1 || s.Deleted != 1 || s.DeletedBytes != s.UploadedBytes {
		t.Errorf("%+v", s)
	}
}

// More than a page of objects cannot be deleted, and other garbage follows them.
func TestUndeletableGarbage(t *testing.T) {
	r := newRig(t)
	k, shard := r.keeper(nil), newTerm(t.Context(), 1)
	r.add(40)
	for i := range cold.PageItems + 1 { // each upload makes the one before it garbage
		object := fmt.Sprint(ownID, "/locked", i)
		r.run(call.Write, cold.BeginCommand([]byte("s"), object, 0))
		must(t, os.MkdirAll(filepath.Join(r.dir, object, "content"), 0o700))
	}
	_, err := r.work(k)
	must(t, err)
	r.pass(time.Second)
	r.do(call.Write, "DEL s")
	r.pass(grace)
	for round := range 2 {
		left, err := r.work(k)
		k.stats.noteCollection(shard, left, err)
		k.stats.noteCollection(newTerm(t.Context(), 2), spared{}, nil)
		if s := k.Stats(); err == nil || len(r.objects()) > 0 || (s.Undeletable != nil) != (round == 1) {
			t.Fatalf("round %d: %v, objects %v, %+v", round, err, r.objects(), s)
		}
	}
	must(t, os.RemoveAll(filepath.Join(r.dir, ownID)))
	left, err := r.work(k)
	if k.stats.noteCollection(shard, left, err); err != nil || k.Stats().Undeletable != nil {
		t.Errorf("without the locks: %v, %+v", err, k.Stats())
	}
}

func TestHoldsAreListedAfterGarbage(t *testing.T) {
	r, _ := garbageRig(t)
	r.pass(grace)
	r.expect(r.keeper(func(name string, run func() resp.Value) (resp.Value, error) {
		if name == "_tiergarbage" {
			must(t, r.bucket.PutHold(t.Context(), tier.Hold{Name: "late", FromMS: 1}))
		}
		return run(), nil
	}), 1, spared{held: 1})
}

func TestObjectsOfAnotherCluster(t *testing.T) {
	r, k := garbageRig(t)
	r.pass(grace)
	r.cluster.ID, r.cluster.Owns = otherID, func(id string) bool { return id == otherID }
	r.expect(k, 1, spared{foreign: 1})
	r.cluster.Owns = func(string) bool { return true }
	r.expect(k, 0, spared{})
}

// TestUnmountedBucket puts an empty directory in the place of the bucket, while the keeper believes that it is there.
func TestUnmountedBucket(t *testing.T) {
	r, k := garbageRig(t)
	r.pass(grace)
	r.values = nil
	r.add(40)
	must(t, errors.Join(os.Rename(r.dir, r.dir+".away"), os.Mkdir(r.dir, 0o700)))
	if _, err := r.work(k); err == nil {
		t.Error("the collection has succeeded")
	}
	err := k.Check(t.Context())
	if s := k.Stats(); !errors.Is(err, tier.ErrNoMarker) || s.Unreachable == nil || s.Uploads != 1 || s.UploadFailures != 1 || s.Deleted != 0 {
		t.Errorf("%v, %+v", err, s)
	}
	must(t, errors.Join(os.Remove(r.dir), os.Rename(r.dir+".away", r.dir))) // fails if anything was written
	must(t, k.Check(t.Context()))
	r.settle(k)
	r.check()
	if s := k.Stats(); s.Unreachable != nil || s.LastError != "" {
		t.Errorf("%+v", s)
	}
}

func TestRun(t *testing.T) {
	r := newRig(t)
	r.cluster.Grace = time.Second
	k := r.keeper(nil)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- k.Run(ctx) }()
	defer func() { stop(); must(t, <-done) }()
	await := func(holds func(Stats) bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !holds(k.Stats()); time.Sleep(5 * time.Millisecond) {
			if r.pass(time.Second); time.Now().After(deadline) {
				t.Fatalf("%+v", k.Stats())
			}
		}
	}
	r.add(40)
	await(func(s Stats) bool { return s.Uploads > 0 && s.Waiting == 0 })
	r.do(call.Write, "DEL s")
	await(func(s Stats) bool { return s.Deleted > 0 && len(r.objects()) == 0 })
}

func TestLifecycleRules(t *testing.T) {
	for prefix, harmful := range map[string]bool{"": true, "prod/" + ownID: true, "prod/holds/": true, "prod/" + otherID: false, "logs/": false} {
		s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter><Prefix>%s</Prefix></Filter>"+
				"<Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>", prefix)
		}))
		t.Cleanup(s3.Close)
		bucket, err := tier.Open("s3://bucket/prod?region=r&anonymous=true&endpoint="+s3.URL, "")
		must(t, err)
		k := New(Config{Bucket: bucket, Logger: slog.New(slog.DiscardHandler), Cluster: func() Cluster { return Cluster{ID: ownID, Marker: "m"} }})
		if k.checkRules(t.Context()); (len(k.Stats().HarmfulRules) == 1) != harmful {
			t.Errorf("a rule for %q: %q", prefix, k.Stats().HarmfulRules)
		}
	}
}

func TestQueueBacksOff(t *testing.T) {
	q, j, now := newQueue(), job{name: "s"}, time.Unix(1, 0)
	q.add(j, now)
	for delay := firstDelay; delay < 4*lastDelay; delay *= 2 {
		if q.add(j, now); len(q.jobs) != 1 {
			t.Fatalf("before the delay of %v, %d jobs wait", delay, len(q.jobs))
		}
		q.finish(<-q.jobs, true, now)
		now = now.Add(min(delay, lastDelay))
		if q.add(j, now.Add(-1)); len(q.jobs) != 0 {
			t.Fatalf("the job is back before %v", delay)
		}
	}
	for i := range maxQueued + 1 {
		q.add(job{name: fmt.Sprint(i)}, now)
	}
	if q.size() != maxQueued {
		t.Errorf("%d jobs", q.size())
	}
}

// A cluster that was restored from the middle of an upload abandons it. But the old cluster went on to commit it, so a
// cluster that was restored from a later moment needs the object, and has a hold for that moment.
func TestUploadOfRestoredCluster(t *testing.T) {
	r := newRig(t)
	k, object := r.keeper(nil), otherID+"/segment"
	r.cluster.Owns = func(string) bool { return true }
	r.add(40)
	r.run(call.Write, cold.BeginCommand([]byte("s"), object, 0))
	must(t, r.bucket.Put(t.Context(), object, func(io.Writer) error { return nil }))
	r.pass(time.Minute)
	must(t, r.bucket.PutHold(t.Context(), tier.Hold{Name: "restore", FromMS: uint64(r.nowMS), ToMS: uint64(r.nowMS)}))
	r.pass(time.Minute)
	r.settle(k)
	r.expect(k, 2, spared{held: 1})
	must(t, r.bucket.Release(t.Context(), "restore"))
	r.expect(k, 1, spared{})
}
