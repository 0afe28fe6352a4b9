package mirror

import (
	"fmt"
	"testing"
	"time"

	"millrace/internal/kv"
	"millrace/router/courier"
	"millrace/stream/protocol"
)

const delayedJobs = 12

// delayInOrigin gives an ordinary stream a delayed job for each key, and converts it.
func delayInOrigin(a *cluster, partitions int) {
	a.ok(a.Run("XGROUP CREATE s g 0 MKSTREAM"))
	for key := range delayedJobs {
		a.ok(a.Run(fmt.Sprint("XADD s DELAY 60000 * k ", key)))
	}
	a.convert("s", partitions)
}

// handOver lets the jobs fall due once. A partition with several ancestors then has them as delayed entries of its own.
func (c *cluster) handOver() {
	c.Sleep(time.Minute)
	c.RunDue()
	for i := range c.Shards {
		if err := courier.Sweep(c, uint32(i)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// roundOf runs a round in the shard of a name.
func (f *follower) roundOf(name []byte) {
	shard, _ := f.to.ShardOf(kv.Slot(name))
	f.round(int(shard))
}

// wantAllJobs promotes the copy. A job may come twice.
func wantAllJobs(t *testing.T, b *cluster) {
	t.Helper()
	b.everywhere("_MIRROR m promoted")
	b.idle()
	if got := b.consume("s", "g"); len(got) != delayedJobs {
		t.Errorf("%d of %d jobs have come: %v", len(got), delayedJobs, got)
	}
	b.check()
}

// Only the shard of the origin hears of the source again, or all shards do for some rounds.
func TestAJobOutlivesItsOrigin(t *testing.T) {
	for name, tc := range map[string]struct{ before, after func(a *cluster) }{
		"delayed again": {
			before: func(a *cluster) { a.grow("s", 4) },
			after:  (*cluster).handOver,
		},
		"delayed again before a SCALE": {
			before: func(a *cluster) { a.grow("s", 4) },
			after:  func(a *cluster) { a.handOver(); a.grow("s", 8) },
		},
		"handed over after a SCALE": {
			after: func(a *cluster) { a.grow("s", 8); a.handOver() },
		},
		"retired": {
			after: (*cluster).idle,
		},
		"retired after a SCALE": {
			after: func(a *cluster) { a.grow("s", 8); a.idle() },
		},
	} {
		for rounds := range 4 {
			t.Run(fmt.Sprint(name, "/", rounds), func(t *testing.T) {
				a, b := newCluster(t, 2, 1000), newCluster(t, 4, 1000)
				delayInOrigin(a, 2)
				if tc.before != nil {
					tc.before(a)
				}
				f, origin := follow(a, b), a.layout("s").OriginName()
				f.catchUp("s")
				tc.after(a)
				for range rounds {
					f.roundOf(origin)
					for shard := range b.Shards {
						f.round(shard)
					}
				}
				f.roundOf(origin)
				if rounds == 3 {
					f.catchUp("s")
					if got := f.verify(); got != "map[s:equal]" {
						t.Errorf("verify says %s", got)
					}
				}
				wantAllJobs(t, b)
			})
		}
	}
}

// The worker of a partition has read its page before the handover, and installs it after the origin has dropped the jobs.
func TestALatePageKeepsHandedJobs(t *testing.T) {
	a, b := newCluster(t, 2, 1000), newCluster(t, 4, 1000)
	delayInOrigin(a, 2)
	a.grow("s", 4)
	f, l := follow(a, b), a.layout("s")
	f.catchUp("s")
	late := copier{carries: true, Target: f.target(), source: a.feed, name: string(l.NameOf(3))}
	late.here, _ = late.Feed.head(t.Context(), l.NameOf(3))
	late.there, _ = late.source.head(t.Context(), l.NameOf(3))
	late.epoch = late.here.Part.Epoch
	page, err := late.source.state(t.Context(), &late.there, protocol.StateQuery{Whole: true})
	if err != nil {
		t.Fatal(err)
	}
	a.handOver()
	f.roundOf(l.OriginName())
	if _, err := late.install(t.Context(), page); err != nil {
		t.Fatal(err)
	}
	wantAllJobs(t, b)
}
