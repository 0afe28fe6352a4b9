package owner

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"millrace/node/tier"
)

// cluster is the replicated state of a cluster, with the path of its bucket. A copy of the value is a copy of all disks.
type cluster struct {
	t                *testing.T
	dir, id          string
	claims           bool
	mu               *sync.Mutex // guards the rest
	latest, previous string
	afterRecord      func() error
}

func newCluster(t *testing.T) *cluster {
	return &cluster{t: t, dir: t.TempDir() + "/bucket", id: "c1", claims: true, mu: new(sync.Mutex)}
}

func (c *cluster) copy() *cluster {
	c.mu.Lock()
	defer c.mu.Unlock()
	twin := *c
	twin.mu = new(sync.Mutex)
	return &twin
}

// node returns a claimant that does not run. The peers vouch for it.
func (c *cluster) node(d Distance, peers ...*Claimant) *Claimant {
	bucket, err := tier.Open(c.dir, "")
	if err == nil {
		_, err = bucket.CreateMarker(c.t.Context())
	}
	if err != nil {
		c.t.Fatal(err)
	}
	return New(Config{
		Bucket: bucket, Distance: d, Settle: func() error { return nil }, Logger: slog.New(slog.DiscardHandler),
		Cluster: func() Cluster { return Cluster{ID: c.id, Grace: time.Hour, Claims: c.claims} },
		Vouched: func(context.Context) bool { return len(peers) > 0 && peers[0].State().Entitled },
		Recorded: func(context.Context) (string, string, error) {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.latest, c.previous, nil
		},
		Record: func(_ context.Context, after, next string) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.latest == after {
				c.latest, c.previous = next, c.latest
			}
			if c.afterRecord != nil {
				return c.afterRecord()
			}
			return nil
		},
	})
}

// start runs a node for a second, and then until stop is called or the test ends.
func (c *cluster) start(d Distance, peers ...*Claimant) (n *Claimant, stop func()) {
	n = c.node(d, peers...)
	ctx, cancel := context.WithCancel(c.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = n.Run(ctx) })
	stop = func() { cancel(); wg.Wait() }
	c.t.Cleanup(stop)
	time.Sleep(time.Second)
	return n, stop
}

func want(t *testing.T, n *Claimant, s Standing) {
	t.Helper()
	err := n.Check(t.Context())
	if got := n.State().Standing; got != s || (err == nil) != (s == Owner) || err != nil && !errors.Is(err, ErrNotOwner) {
		t.Fatalf("standing %d, want %d: %v", got, s, err)
	}
}

func claimsOf(t *testing.T, n *Claimant) map[tier.Claim]time.Time {
	t.Helper()
	claims, err := n.cfg.Bucket.Claims(t.Context(), n.cfg.Cluster().ID)
	if err != nil {
		t.Fatal(err)
	}
	return claims
}

// scenario runs a story with a fake clock, on a cluster with one running node.
func scenario(t *testing.T, name string, story func(t *testing.T, c *cluster, first *Claimant, stop func())) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t)
			first, stop := c.start(Elsewhere)
			want(t, first, Owner)
			story(t, c, first, stop)
		})
	})
}

func TestCopies(t *testing.T) {
	scenario(t, "at the same address, before the next renewal", func(t *testing.T, c *cluster, first *Claimant, stop func()) {
		twin, _ := c.copy().start(SameAddress)
		want(t, twin, Waiting)
		time.Sleep(2 * maxRenewal)
		want(t, first, Owner)
		stop()
		time.Sleep(2 * rebootWait)
		want(t, twin, Displaced)
	})
	scenario(t, "of all disks, while the original is down", func(t *testing.T, c *cluster, first *Claimant, stop func()) {
		stop()
		before, copied := claimsOf(t, first), c.copy()
		a, _ := copied.start(Elsewhere)
		b, _ := copied.start(Elsewhere, a)
		time.Sleep(2 * rebootWait)
		want(t, a, Waiting)
		want(t, b, Waiting)
		if after := claimsOf(t, first); !maps.Equal(before, after) {
			t.Errorf("the copy has changed the claims from %v to %v", before, after)
		}
		first, _ = c.start(SameDirectory)
		want(t, first, Owner)
		want(t, a, Displaced)
	})
	scenario(t, "during an outage of the bucket", func(t *testing.T, c *cluster, first *Claimant, _ func()) {
		twin, _ := c.copy().start(SameAddress)
		if err := os.Rename(c.dir, c.dir+".away"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * rebootWait)
		if err := os.Rename(c.dir+".away", c.dir); err != nil {
			t.Fatal(err)
		}
		want(t, twin, Waiting)
		time.Sleep(maxRenewal)
		want(t, twin, Displaced)
		want(t, first, Owner)
	})
	scenario(t, "from before the upgrade", func(t *testing.T, c *cluster, _ *Claimant, _ func()) {
		old := c.copy()
		old.claims, old.latest, old.previous = false, "", ""
		want(t, old.node(SameDirectory), Displaced)
	})
	scenario(t, "that claim at the same moment", func(t *testing.T, c *cluster, _ *Claimant, stop func()) {
		stop()
		other := c.copy().node(SameDirectory)
		c.afterRecord = func() error { return other.Check(t.Context()) }
		want(t, c.node(SameDirectory), Displaced)
		want(t, other, Displaced)
	})
	scenario(t, "that a person prefers", func(t *testing.T, c *cluster, first *Claimant, _ func()) {
		twin, _ := c.copy().start(Elsewhere)
		time.Sleep(3 * maxRenewal)
		if err := twin.Seize(t.Context()); err != nil {
			t.Fatal(err)
		}
		want(t, first, Displaced)
		time.Sleep(3 * maxRenewal)
		want(t, twin, Owner)
	})
}

func TestOrdinaryLife(t *testing.T) {
	scenario(t, "a node joins, and the first one fails", func(t *testing.T, c *cluster, first *Claimant, stop func()) {
		second, _ := c.start(Elsewhere, first)
		want(t, second, Owner)
		time.Sleep(3 * maxRenewal)
		stop()
		twin := c.copy().node(SameAddress)
		time.Sleep(3 * maxRenewal)
		want(t, second, Owner)
		want(t, twin, Displaced)
		if claims := claimsOf(t, second); len(claims) != 2 {
			t.Errorf("the bucket has the claims %v", claims)
		}
	})
	scenario(t, "a reboot", func(t *testing.T, c *cluster, _ *Claimant, stop func()) {
		stop()
		again, _ := c.start(SameAddress)
		time.Sleep(rebootWait + maxRetry)
		want(t, again, Owner)
	})
	scenario(t, "crashes between the record and the write", func(t *testing.T, c *cluster, _ *Claimant, stop func()) {
		stop()
		c.afterRecord = func() error { return errors.New("killed") }
		for range 5 {
			_ = c.node(SameDirectory).Check(t.Context())
		}
		c.afterRecord = nil
		want(t, c.node(SameDirectory), Owner)
	})
	scenario(t, "a recovery", func(t *testing.T, c *cluster, first *Claimant, _ func()) {
		recovered := c.copy()
		recovered.id = "c2"
		want(t, recovered.node(Elsewhere), Owner)
		want(t, first, Owner)
	})
}

// A cluster that can go back to release 1.2 deletes as that release does, and neither records nor writes a claim.
func TestLevelWithoutClaims(t *testing.T) {
	c := newCluster(t)
	c.claims = false
	n := c.node(Elsewhere)
	want(t, n, Owner)
	if claims := claimsOf(t, n); len(claims) > 0 || c.latest != "" {
		t.Errorf("the bucket has %v, and the record %q", claims, c.latest)
	}
	c.claims = true
	want(t, n, Owner)
	if claims := claimsOf(t, n); len(claims) != 1 {
		t.Errorf("after the upgrade, the bucket has %v", claims)
	}
}

// A new cluster that has recorded its first claim, but failed to write it, does not take itself for a copy.
func TestFirstClaimIsInterrupted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		n := c.node(Elsewhere)
		c.afterRecord = func() error { return errors.New("the reply is lost") }
		if err := n.Check(t.Context()); err == nil || c.latest == "" || len(claimsOf(t, n)) > 0 {
			t.Fatalf("the first attempt: %v, with the recorded claim %q", err, c.latest)
		}
		c.afterRecord = nil
		twin := c.copy().node(Elsewhere)
		want(t, twin, Waiting)
		want(t, n, Owner)
		if len(claimsOf(t, n)) != 1 {
			t.Errorf("the bucket has the claims %v", claimsOf(t, n))
		}
	})
}
