package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
	"millrace/stream/protocol"
)

// A mirror follows a CONVERT, a SCALE and the end of the origin. It begins before the CONVERT, or after it.
func TestMirrorFollowsConvert(t *testing.T) {
	for _, early := range []bool{true, false} {
		a, b := newCluster(t, 3, 9_000_000), newCluster(t, 2, 1000)
		f := follow(a, b)
		a.ok(a.Run("XGROUP CREATE s g 0 MKSTREAM"))
		a.ok(a.Run("XADD s 1-1 k 0"))
		a.ok(a.Run("XGROUP CFGSET s g ACK-TIMEOUT 1h MAX-DELIVERIES 3 DEAD-LETTER {s}:dead"))
		a.ok(a.Run("XSCHED SET s beat EVERY 1d * k 0"))
		if early {
			f.catchUp()
		}
		a.ok(a.Run("XSCHED CANCEL s beat")) // it would forbid the CONVERT
		copied, _ := Feed(b.feed).head(t.Context(), []byte("s"))
		a.ok(a.Run("XADD s 1-2 k 1"))
		a.convert("s", 2)
		a.add("s", 5)
		a.grow("s", 4)
		a.add("s", 5)
		l := a.layout("s")
		name := l.OriginName()
		f.onWrite = func() {
			for p := range l.Len() {
				newer, _ := Feed(b.feed).head(t.Context(), l.NameOf(p))
				if older, _ := Feed(b.feed).head(t.Context(), name); newer.Length > 0 && older.Length < 2 {
					t.Errorf("partition %d has entries before the origin is whole", p)
				}
			}
		}
		f.catchUp("s")
		f.onWrite = nil
		origin, _ := Feed(b.feed).head(t.Context(), name)
		if origin.Length != 2 || early && (copied.Number == 0 || origin.Number != copied.Number) || f.verify() != "map[s:equal]" {
			t.Fatalf("the copy %+v has become %+v, and verify says %s", copied, origin, f.verify())
		}

		a.ok(a.Run(fmt.Sprintf("XTRIM %s MAXLEN 0", name)))
		a.idle()
		f.catchUp("s")
		if a.layout("s").HasOrigin() || b.layout("s").HasOrigin() {
			t.Fatal("an origin is left")
		}
		b.settle()
		b.everywhere("_MIRROR m promoted")
		wantKeyOrder(t, b.consume("s", "g"), 10)
	}
}

func (c *cluster) convert(name string, n int) {
	c.t.Helper()
	c.change(name, "CONVERT k "+strings.Join(saltWords(&partition.Layout{Salts: partition.Place([]byte(name), nil, n, c.Slots())}, n), " "))
}

// idle lets an empty origin retire.
func (c *cluster) idle() {
	for range 3 {
		c.Sleep(time.Minute)
		c.settle()
	}
}

func TestDestroyedGroupDoesNotForbidTheConvertOfACopy(t *testing.T) {
	a, b := newCluster(t, 3, 9_000_000), newCluster(t, 2, 1000)
	b.level = level.Four
	f := follow(a, b)
	a.ok(a.Run("XADD s 1-1 k 0"))
	a.ok(a.Run("XGROUP CREATE s g 0 ORDERED other"))
	f.catchUp()
	copied, _ := Feed(b.feed).head(t.Context(), []byte("s"))
	a.ok(a.Run("XGROUP DESTROY s g"))
	a.ok(a.Run("XGROUP CREATE s g 0 FAIR k"))
	a.ok(a.Run("XGROUP CFGSET s g RATE 10/1s MAX-PENDING 5 KEY-PENDING 2"))
	a.convert("s", 2)
	f.catchUp("s") // with the limits
	if origin, _ := Feed(b.feed).head(t.Context(), b.layout("s").OriginName()); origin.Number != copied.Number {
		t.Error("the stream was copied again")
	}
}

// The origin of a has a delayed entry, and that of b retires: before the failback to a, or while a is its mirror.
// Below level.MirrorsCarryState no other cluster has that entry.
func TestOriginStaysForItsDelayedEntries(t *testing.T) {
	for _, early := range []bool{true, false} {
		a, b := newCluster(t, 3, 9_000_000), newCluster(t, 2, 9_000_000)
		a.level, b.level = level.Four, level.Four
		a.ok(a.Run("XGROUP CREATE s g 0 MKSTREAM"))
		a.ok(a.Run("XADD s 1-1 k 0"))
		a.ok(a.Run("XADD s DELAY 1d * k 0"))
		a.convert("s", 2)
		a.add("s", 5)
		follow(a, b).catchUp("s")
		b.everywhere("_MIRROR m promoted")
		var f *follower
		if !early {
			f = follow(b, a)
			f.catchUp("s")
		}
		b.ok(b.Run(fmt.Sprintf("XTRIM %s MAXLEN 0", b.layout("s").OriginName())))
		b.idle()
		b.grow("s", 4)
		b.add("s", 5)
		if err := refuseDelayed(t.Context(), a.feed, b.feed, protocol.Mirror{}); err != nil || b.layout("s").HasOrigin() {
			t.Fatalf("b has an origin, or the failback is refused: %v", err)
		}
		if early {
			f = follow(b, a)
		}
		f.catchUp("s")
		if got := f.verify(); got != "map[s:"+Partly+"]" {
			t.Errorf("verify says %s", got)
		}

		a.everywhere("_MIRROR m promoted")
		root, _ := Feed(b.feed).head(t.Context(), []byte("s"))
		back := follow(a, b)
		back.catchUp("s")
		if now, _ := Feed(b.feed).head(t.Context(), []byte("s")); now.Number != root.Number || back.verify() != "map[s:different]" {
			t.Errorf("b has replaced its stream, or verify says %s", back.verify())
		}
		a.Sleep(24 * time.Hour)
		wantKeyOrder(t, a.consume("s", "g"), 11)
		a.idle()
		back.catchUp("s")
	}
}

func TestIDsThatWereReusedBeforeAConvertFollow(t *testing.T) {
	a, b := newCluster(t, 1, 1000), newCluster(t, 2, 1000)
	a.ok(a.Run("XADD s 1-1 k old"))
	f := follow(a, b)
	f.catchUp()
	for _, line := range []string{"XTRIM s MAXLEN 0", "XSETID s 0", "XADD s 1-1 k new"} {
		a.ok(a.Run(line))
	}
	a.convert("s", 2)
	a.add("s", 4)
	f.catchUp("s")
	if got := f.verify(); got != "map[s:equal]" {
		t.Errorf("verify says %s", got)
	}
}
