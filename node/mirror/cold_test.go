package mirror

import (
	"context"
	"slices"
	"testing"

	"millrace/admin"
	"millrace/internal/base/level"
	"millrace/internal/kv"
	"millrace/resp"
	"millrace/stream/protocol"
)

const errNoBlock = admin.Refusal("TRYAGAIN a block is not at hand")

// TestColdSource lets every other page of the source wait for its bucket.
func TestColdSource(t *testing.T) {
	a, b := newSite(t, level.Three), newSite(t, level.Three)
	a.fill("s", 2500)
	pages := 0
	a.onFeed = func(words []string) error {
		if words[0] == "ENTRIES" {
			if pages++; pages%2 == 0 {
				return errNoBlock
			}
		}
		return nil
	}
	l := newLink(a, b, "")
	l.catchUp()
	if a.read != 2500 {
		t.Errorf("the mirror has read %d entries to copy 2500", a.read)
	}
	l.wantEqual()
}

// TestColdTrim refuses the trims of a mirror, as a cluster does while it lacks the block at the boundary.
func TestColdTrim(t *testing.T) {
	for _, tc := range []struct {
		name             string
		refusals, length int64
	}{{"the block arrives", 2, 5}, {"the bucket is away", 1 << 30, 20}} {
		t.Run(tc.name, func(t *testing.T) {
			a, b := newSite(t, level.Three), newSite(t, level.Three)
			a.fill("s", 20)
			l := newLink(a, b, "")
			l.catchUp()
			a.do("XTRIM s MAXLEN 5; XGROUP CREATE s g 18")
			shard := kv.Slot([]byte("s")) / half
			r := l.last[shard]
			write := r.Write
			r.Write = func(ctx context.Context, key string, commands [][]string) ([]resp.Value, error) {
				if slices.ContainsFunc(commands, func(words []string) bool { return words[0] == "XTRIM" }) && tc.refusals > 0 {
					tc.refusals--
					return nil, errNoBlock
				}
				return write(ctx, key, commands)
			}
			r.run(t.Context())
			if got := b.do("XLEN s").Int; got != tc.length || (r.err == nil) != (tc.length == 5) {
				t.Errorf("the copy has %d entries, want %d; the round ends with %v", got, tc.length, r.err)
			}
			if groups := b.do("XINFO GROUPS s").Elems; len(groups) != 1 {
				t.Errorf("the copy has %d groups", len(groups))
			}
		})
	}
}

func TestLocalLimitsStayOnTheirSide(t *testing.T) {
	here := protocol.FeedOptions{"local-maxage": []byte("1000")}
	there := protocol.FeedOptions{"local-maxbytes": []byte("1048576"), "trim-maxlen": []byte("7")}
	if got := optionChanges(sharedOptions(here), sharedOptions(there), "DEFAULT"); len(got) != 2 || got[1] != "7" {
		t.Errorf("the root gets %q", got)
	}
}

// The mirror has no rest of its own, and follows the one of its source.
func TestRestOfTrimReachesMirror(t *testing.T) {
	a, b := newSite(t, level.TrimsFinish), newSite(t, level.TrimsFinish)
	slot := kv.Slot([]byte("s"))
	a.shards[slot/half].LowerTrimBound(10)
	a.call(slot, []string{"_SETTING", "stream-node-max-entries", "1"})
	a.fill("s", 200)
	a.do("XTRIM s MAXLEN 50")
	l := newLink(a, b, "")
	l.catchUp()
	if n := b.do("XLEN s").Int; n <= 50 {
		t.Fatalf("the trim has not stopped: the copy has %d entries", n)
	}
	for range 20 {
		a.call(slot, []string{"_DUE"})
	}
	l.catchUp()
	if n := b.do("XLEN s").Int; n != 50 {
		t.Errorf("the copy has %d entries, want 50", n)
	}
}
