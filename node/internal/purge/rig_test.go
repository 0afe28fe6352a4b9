package purge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/cold"
	"millrace/internal/kv"
	"millrace/internal/protocol/call"
	"millrace/internal/protocol/command"
	"millrace/node/internal/tiering/keeper"
	"millrace/node/tier"
	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
	"millrace/stream/streamid"
)

const (
	secret    = "Erika-Mustermann"
	clusterID = "ours"
	graceMS   = 3_600_000
)

// rig is one shard without Raft, with a directory as its bucket. It is the Clock and the Bucket of a purge.
type rig struct {
	*statetest.Rig
	t       *testing.T
	bucket  *tier.Bucket
	keeper  *keeper.Keeper
	written map[string][]cold.Row // the blocks of all objects, also of those that no manifest names any more

	noSpace           bool
	away, notOwner    error
	objects, rewrites int
	calls             map[string]int // of the purge, by command

	before   func(name string) error // runs before each call of the purge, which fails with its error; may be nil
	sleeping func()                  // runs while the purge waits; may be nil
}

func newRig(t *testing.T) *rig {
	r := &rig{Rig: statetest.NewRig(t), t: t, calls: make(map[string]int)}
	r.NowMS = 1e12
	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// useBucket gives r a bucket, and lets it upload while a purge waits.
func (r *rig) useBucket() {
	var err error
	r.bucket, err = tier.Open(filepath.Join(r.t.TempDir(), "bucket"), "")
	must(r.t, err)
	cluster := keeper.Cluster{ID: clusterID, Grace: graceMS * time.Millisecond, Owns: func(id string) bool { return id == clusterID }}
	r.keeper = keeper.New(keeper.Config{
		Bucket: r.bucket, Logger: slog.New(slog.DiscardHandler), Cluster: func() keeper.Cluster { return cluster },
		SetMarker: func(_ context.Context, id string) error { cluster.Marker = id; return nil },
		MayDelete: func(context.Context) error { return r.notOwner },
		Do: func(_ context.Context, _ uint32, _ call.Kind, argv [][]byte) (resp.Value, error) {
			return r.run(argv), nil
		},
	})
	must(r.t, r.keeper.Check(r.t.Context()))
	r.written, r.sleeping = make(map[string][]cold.Row), r.upload
}

func (r *rig) env() Env {
	return Env{
		Level: func() uint8 { return level.Vacuum }, NoSpace: func(uint32) bool { return r.noSpace }, Bucket: r, Clock: r,
		Do: func(_ context.Context, _ uint32, kind call.Kind, argv ...[]byte) (resp.Value, error) {
			c, _ := state.Lookup(argv)
			if c.Is(command.Write) != (kind == call.Write) {
				r.t.Fatalf("%s is sent as a call of kind %d", c.Name, kind)
			}
			if r.calls[c.Name]++; r.calls[c.Name] > 5000 {
				r.t.Fatalf("%s is repeated without an end", c.Name)
			}
			if r.before != nil {
				if err := r.before(c.Name); err != nil {
					return resp.Value{}, err
				}
			}
			r.NowMS++
			if kind == call.Write {
				if ops, _ := r.WorksOn(argv); ops > c.Work.Most(len(argv), 0) {
					r.t.Errorf("%s makes %d operations, and its bound is %+v", c.Name, ops, c.Work)
				}
			}
			v := r.run(argv)
			if v.IsErr() {
				return v, errors.New(string(v.Str))
			}
			return v, nil
		},
	}
}

func (r *rig) purge() error {
	if err := AwaitIntents(r.t.Context(), r.env(), 1); err != nil {
		return err
	}
	return Shard(r.t.Context(), r.env(), 1, nil)
}

func (r *rig) Now() time.Time { return time.UnixMilli(r.NowMS) }

func (r *rig) Sleep(ctx context.Context, d time.Duration) bool {
	if d >= pollInterval {
		r.NowMS += max(d, 4*time.Second).Milliseconds()
		if r.sleeping != nil {
			r.sleeping()
		}
	}
	return ctx.Err() == nil
}

func (r *rig) CheckBucket(context.Context) error { return r.away }

func (r *rig) CollectNow(ctx context.Context, shard uint32, grace time.Duration) error {
	return r.keeper.CollectNow(ctx, shard, grace, func(context.Context) ([]string, error) { return nil, nil })
}

// coldView is a view that fetches cold blocks.
type coldView struct {
	kv.Reader
	cold.Source
}

// run runs a command, with the cold blocks that it needs.
func (r *rig) run(argv [][]byte) resp.Value {
	r.t.Helper()
	c, _ := state.Lookup(argv)
	if r.bucket == nil {
		return r.Run(argv)
	}
	if !c.Is(command.Write) {
		replies, _, err := r.State.Read(coldView{r.Reader(), r.bucket.Source(r.t.Context())}, r.NowMS, [][][]byte{argv})
		must(r.t, err)
		return statetest.Opened(replies[0])
	}
	v := r.Run(argv)
	miss := r.State.Missed()
	for _, ref := range r.State.Wishes() {
		r.load(ref)
	}
	if miss == nil {
		return v
	}
	r.load(miss.Need[0])
	return r.run(argv)
}

// load loads a block, unless the bucket is away.
func (r *rig) load(ref cold.Ref) {
	if r.away != nil {
		return
	}
	stored, err := r.bucket.Get(r.t.Context(), ref)
	must(r.t, err)
	r.Apply(cold.LoadCommand(ref, stored))
}

// do runs commands, in which "§" stands for the secret. The commands of a line with semicolons share a record.
func (r *rig) do(lines ...string) {
	r.t.Helper()
	for _, line := range lines {
		cmds := statetest.Commands(strings.Split(strings.ReplaceAll(line, "§", secret), ";")...)
		var replies []resp.Value
		if len(cmds) > 1 {
			replies = r.Apply(cmds...)
		} else {
			replies = append(replies, r.run(cmds[0]))
		}
		if i := slices.IndexFunc(replies, resp.Value.IsErr); i >= 0 {
			r.t.Fatalf("%.100s: %s", line, replies[i].Str)
		}
	}
}

// adds returns a line that adds the entries from first to last to a stream. Those in secrets have the secret.
func adds(key string, first, last int, secrets ...int) string {
	var cmds []string
	for i := first; i <= last; i++ {
		value := "kept"
		if slices.Contains(secrets, i) {
			value = "§"
		}
		cmds = append(cmds, fmt.Sprintf("XADD %s %d-0 f %s%d", key, i, value, i))
	}
	return strings.Join(cmds, ";")
}

func (r *rig) show(line string) string {
	r.t.Helper()
	return resp.Print(r.run(statetest.Commands(line)[0]), 2)
}

// cool moves all entries of a stream into a segment of their own.
func (r *rig) cool(key string) {
	r.t.Helper()
	r.age(key)
	r.upload()
}

// age makes an upload of all entries of a stream due.
func (r *rig) age(key string) {
	r.t.Helper()
	r.do("XCFGSET " + key + " LOCAL-MAXAGE 1s")
	for range 3 {
		r.NowMS += 60_000
		r.do("_DUE")
	}
}

// upload does the uploads and rewrites that are due, as the keeper of a leader does.
func (r *rig) upload() {
	r.t.Helper()
	for {
		work, err := cold.ParseWork(r.run(cold.WorkCommand(graceMS, nil)))
		must(r.t, err)
		if len(work.Streams) == 0 {
			return
		}
		r.begin(work.Streams[0])()
	}
}

// begin writes the object of the next upload of a stream, if one is due, and returns the function that commits it.
func (r *rig) begin(name []byte) (commit func()) {
	r.t.Helper()
	r.objects++
	object := fmt.Sprintf("%s/%d", clusterID, r.objects)
	u, err := cold.ParseBegin(r.run(cold.BeginCommand(name, object, graceMS)))
	must(r.t, err)
	if u == nil {
		return func() {}
	}
	var rows []cold.Row
	var content []byte
	for from := u.From; from != (streamid.ID{}); {
		page, err := cold.ParsePage(r.run(cold.ReadCommand(name, object, from)))
		must(r.t, err)
		for _, plain := range page.Blocks {
			stored, row, err := new(cold.Sealer).Seal(plain)
			must(r.t, err)
			rows, content = append(rows, row), append(content, stored...)
		}
		from = page.Next
	}
	if len(rows) > 0 {
		must(r.t, r.bucket.Put(r.t.Context(), object, func(w io.Writer) error { _, err := w.Write(content); return err }))
		r.written[object] = rows
	}
	if u.Rewrite {
		r.rewrites++
	}
	return func() {
		_, err := cold.ParseCommit(r.run(cold.CommitCommand(name, object, rows)))
		must(r.t, err)
	}
}

// each calls f with the bytes of each live record, and of each entry in the bucket. A loaded block is compressed, so it is shown as the secret.
func (r *rig) each(f func(place string, content []byte)) {
	r.t.Helper()
	it, err := r.DB.NewIter(nil)
	must(r.t, err)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		content := slices.Concat(it.Key(), it.Value())
		if bytes.HasPrefix(it.Key(), kv.SystemKey(0, kv.SystemBlock)) {
			content = []byte(secret)
		}
		f(state.PrintKey(it.Key()), content)
	}
	if r.bucket == nil {
		return
	}
	objects, err := r.bucket.List(r.t.Context())
	must(r.t, err)
	for object := range objects {
		s := cold.Segment{Object: object, Rows: r.written[object]}
		for _, ref := range s.Refs() {
			stored, err := r.bucket.Get(r.t.Context(), ref)
			must(r.t, err)
			block, err := ref.Decode(stored)
			must(r.t, err)
			f(object, bytes.Join(block.Values, nil))
		}
	}
}

// stored returns all that each shows.
func (r *rig) stored() string {
	var all strings.Builder
	r.each(func(_ string, content []byte) { all.Write(content) })
	return all.String()
}

// places returns the records and the objects that have the secret.
func (r *rig) places() (found []string) {
	r.each(func(place string, content []byte) {
		if bytes.Contains(content, []byte(secret)) {
			found = append(found, place)
		}
	})
	return found
}

// wantPurged checks that the secret is stored, that a purge drops it, and that the replies of some reads stay as they are.
func (r *rig) wantPurged(reads ...string) {
	r.t.Helper()
	if len(r.places()) == 0 {
		r.t.Fatal("the secret is gone without a purge")
	}
	var before []string
	for _, line := range reads {
		before = append(before, r.show(line))
	}
	must(r.t, r.purge())
	r.wantClean()
	for i, line := range reads {
		if after := r.show(line); after != before[i] {
			r.t.Errorf("%s answers %.300s, and before the purge %.300s", line, after, before[i])
		}
	}
}

func (r *rig) wantClean() {
	r.t.Helper()
	if places := r.places(); len(places) > 0 {
		r.t.Errorf("the secret is in %.300q", places)
	}
	r.Check(r.t)
}

// wantRefused checks that a purge fails with an error that has a text, and returns that error.
func (r *rig) wantRefused(text string) error {
	r.t.Helper()
	err := r.purge()
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("the purge returns %v; want an error with %q", err, text)
	}
	return err
}
