package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"millrace/internal/base/level"
	"millrace/internal/format/partition"
)

// A mirror follows a CONVERT, a SCALE and the end of the origin. It begins before the CONVERT, or after it.
func TestMirrorFollowsConvert(t *testing.T) {
	for _, early := range []bool{true, false} {
		a, b := newCluster(t, 3, 9_000_000), newCluster(t, 2, 1000)
		b.level = level.Four
		f := follow(a, b)
		a.ok(a.Run("XGROUP CREATE s g 0 MKSTREAM"))
		a.ok(a.Run("XADD s 1-1 k 0"))
		if early {
			f.catchUp()
		}
		copied, _ := Feed(b.feed).head(t.Context(), []byte("s"))
		a.ok(a.Run("XADD s 1-2 k 1"))
		a.change("s", "CONVERT k "+strings.Join(saltWords(&partition.Layout{Salts: partition.Place([]byte("s"), nil, 2, a.Slots())}, 2), " "))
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
		for range 3 {
			a.Sleep(time.Minute)
			a.settle()
		}
		f.catchUp("s")
		if a.layout("s").HasOrigin() || b.layout("s").HasOrigin() {
			t.Fatal("an origin is left")
		}
		b.settle()
		b.everywhere("_MIRROR m promoted")
		wantKeyOrder(t, b.consume("s", "g"), 10)
	}
}
