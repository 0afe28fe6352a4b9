package backup

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"millrace/admin"
	"millrace/internal/format/cold"
	"millrace/node/tier"
)

// tieredNode returns a node with a directory as its bucket.
func tieredNode(t *testing.T, bucket string) (*testNode, Source) {
	n := newTestNode(t)
	n.config.Tier = bucket
	return n, Source{Nodes: []Dialer{n.dial}}
}

// addCold adds a stream, and returns once it has a segment.
func addCold(t *testing.T, c *admin.Conn, key string) {
	for range 6 {
		must(c.Do("XADD", key, "*", "f", strings.Repeat("x", 200<<10)))
	}
	must(c.Do("XCFGSET", key, "LOCAL-MAXBYTES", "1mb"))
	eventually(t, "a segment is committed", func() bool { return must(c.Tier()).Nodes[0].Uploads > 0 })
}

// While --tier is added node by node, a backup may ask a node that cannot write the hold. It must know that, so that it
// asks again afterwards, and before each segment of its archive.
func TestHoldNeedsNodeWithBucket(t *testing.T) {
	t.Parallel()
	ctx, bucket := t.Context(), t.TempDir()
	n, source := tieredNode(t, bucket)
	n.start()
	b := must(Init(ctx, directory(t.TempDir()), nil)).newRun(source)
	eventually(t, "the cluster has a marker", func() bool { return must(b.cluster.overview(ctx)).Tier.Marker != "" })
	for _, address := range []string{"", bucket} {
		n.stop()
		n.config.Tier = address
		n.start()
		must(0, b.holdFrom(ctx, 0))
		if holds := must(must(tier.Open(bucket, "")).Holds(ctx)); b.held.Load() != (len(holds) == 1) || b.held.Load() != (address != "") {
			t.Errorf("with the bucket %q, the backup believes %v of the holds %v", address, b.held.Load(), holds)
		}
	}
}

// The second cluster is restored from the first, and the third from the second. The first one still runs, and has
// deleted its stream before the second one's backup. The hold of the third must cover that garbage too.
func TestRestoreOfRestoredCluster(t *testing.T) {
	t.Parallel()
	ctx, bucket := t.Context(), t.TempDir()
	restore := func(from Source) (*testNode, Source, Restored) {
		r := must(Init(ctx, directory(t.TempDir()), nil))
		r.Tier = must(tier.Open(bucket, ""))
		must(r.Create(ctx, from))
		n, source := tieredNode(t, bucket)
		n.config.DataDir = filepath.Join(t.TempDir(), "data")
		return n, source, must(r.Restore(ctx, must(r.Find(ctx, "latest")), RestoreOptions{Dir: n.config.DataDir, Log: slog.New(slog.DiscardHandler)}))
	}
	first, source := tieredNode(t, bucket)
	bornMS := uint64(time.Now().UnixMilli())
	addCold(t, first.start(), "a")
	second, source, fromFirst := restore(source)
	diedMS := uint64(time.Now().UnixMilli())
	addCold(t, second.start(), "b")
	_, _, fromSecond := restore(source)

	holds := must(must(tier.Open(bucket, "")).Holds(ctx))
	if !slices.ContainsFunc(holds, func(h tier.Hold) bool { return h.Name == fromSecond.Hold && h.Covers(bornMS, diedMS) }) {
		t.Errorf("%s does not cover a use from %d to %d: %+v", fromSecond.Hold, bornMS, diedMS, holds)
	}
	if len(fromFirst.EarlierClusters) != 0 || !slices.Equal(fromSecond.EarlierClusters, []string{fromFirst.OldCluster}) {
		t.Errorf("the earlier clusters are %v, and then %v", fromFirst.EarlierClusters, fromSecond.EarlierClusters)
	}
}

func TestMissingIdentityIsNoDamage(t *testing.T) {
	ctx, bucket, identity := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "identity")
	must(0, os.WriteFile(identity, []byte(must(age.GenerateX25519Identity()).String()), 0o600))
	writer := must(tier.Open(bucket, identity))
	must(writer.CreateMarker(ctx))
	must(0, writer.Put(ctx, "c/encrypted", func(io.Writer) error { return nil }))
	r := &Repository{Tier: must(tier.Open(bucket, ""))}
	for object, damaged := range map[string]bool{"c/encrypted": false, "c/missing": true} {
		if _, err := r.tierBlock(ctx, cold.Ref{Object: object, Size: 1}); err == nil || errors.Is(err, ErrDamaged) != damaged {
			t.Errorf("%s: %v", object, err)
		}
	}
}
