package mirror

import (
	"reflect"
	"slices"
	"testing"
	"testing/synctest"

	"millrace/internal/base/level"
	"millrace/stream/protocol"
)

func TestPackedPageEqualsJSON(t *testing.T) {
	a := newSite(t, level.Seven)
	a.fill("s", 1200)
	a.do("XADD s PX 60000 1201 two fields and more; XADD s DELAY 60000 * later on")
	for _, span := range [][2]string{{"0-0", "9999-0"}, {"9999-0", "1199-0"}, {"5000-0", "6000-0"}} {
		var plain, packed protocol.FeedEntries
		if err := a.feed(t.Context(), &plain, "ENTRIES", "s", span[0], span[1]); err != nil {
			t.Fatal(err)
		}
		answer := a.try("_ENTRIES", "s", span[0], span[1], protocol.FeedPacked).Str
		if err := protocol.DecodeFeed(answer, &packed); err != nil || answer[0] == '{' || !reflect.DeepEqual(packed, plain) {
			t.Errorf("%v: the packed page %.40q differs from the JSON: %v", span, answer, err)
		}
		if _, err := protocol.UnpackEntries(answer[:len(answer)-1]); err == nil {
			t.Errorf("%v: a page without its last byte was decoded", span)
		}
		if isNewest := span[0] == "9999-0"; isNewest && (packed.Entries[0].EndMS == 0 || packed.Waiting.IsZero()) {
			t.Errorf("the deadline or the delayed entry is missing in %+v", packed)
		}
	}
}

// A source of release 1.2 would refuse the word.
func TestOldSourceIsAskedForJSON(t *testing.T) {
	for active, wantPacked := range map[uint8]bool{level.Six: false, level.Seven: true} {
		a, b := newSite(t, active), newSite(t, level.Seven)
		a.fill("s", 10)
		a.onFeed = func(words []string) error {
			if words[0] == "ENTRIES" && slices.Contains(words, protocol.FeedPacked) != wantPacked {
				t.Errorf("a source at level %d was asked %v", active, words)
			}
			return nil
		}
		l := newLink(a, b, "")
		l.catchUp()
		l.wantEqual()
	}
}

func TestFeedReadsOnePageAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		pages := func(yield func(protocol.FeedEntries, error) bool) {
			for asked = 1; yield(protocol.FeedEntries{}, nil); {
				asked++
			}
		}
		var seen []int
		for range readAhead(pages, 3) {
			synctest.Wait()
			seen = append(seen, asked)
		}
		if want := []int{2, 3, 3}; !slices.Equal(seen, want) {
			t.Errorf("while the pages were written, %v had been asked for, want %v", seen, want)
		}
		for range readAhead(pages, 100) {
			break // the bubble fails if the goroutine stays
		}
	})
}
