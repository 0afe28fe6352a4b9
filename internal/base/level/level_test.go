package level

import (
	"errors"
	"testing"
)

func TestServed(t *testing.T) {
	for newest, want := range map[string]Range{"2": {2, 2}, "3": {2, 3}, "5": {2, 5}} {
		if got := served(newest); got != want || !got.Valid() {
			t.Errorf("with %s the newest: %v, want %v", newest, got, want)
		}
	}
	if Release(Served.Max) != releases[Served.Max] {
		t.Errorf("level %d has no release", Served.Max)
	}
}

func TestMeets(t *testing.T) {
	for _, c := range []struct {
		a, b Range
		want bool
	}{
		{Range{1, 1}, Range{1, 2}, true}, {Range{1, 2}, Range{2, 3}, true}, {Range{1, 2}, Range{3, 4}, false}, {Range{1, 1}, Range{2, 2}, false},
	} {
		if c.a.Meets(c.b) != c.want || c.b.Meets(c.a) != c.want {
			t.Errorf("%v and %v: want %v", c.a, c.b, c.want)
		}
	}
}

func TestRefusal(t *testing.T) {
	for _, c := range []struct {
		level   uint8
		release string
		serves  Range
		want    string
	}{
		{1, "0.1", Range{1, 1}, ""},
		{2, "0.2", Range{2, 3}, ""},
		{3, "0.3", Range{1, 2}, "another version is needed: the cluster is at level 3, and 9.9 serves 1-2: install 0.3"},
		{2, "0.2", Range{1, 1}, "another version is needed: the cluster is at level 2, and 9.9 serves 1: install 0.2"},
		{2, "", Range{1, 1}, "another version is needed: the cluster is at level 2, and 9.9 serves 1: install a later release"},
		{1, "0.0", Range{3, 4}, "another version is needed: the cluster is at level 1, and 9.9 serves 3-4: install 0.1 and finalize the upgrade to it first"},
	} {
		err := Refusal("the cluster", c.level, c.release, c.serves, "9.9")
		if got := errorText(err); got != c.want {
			t.Errorf("level %d, serves %v: %q, want %q", c.level, c.serves, got, c.want)
		}
		if err != nil && !errors.Is(err, ErrMisfit) {
			t.Errorf("%v is no ErrMisfit", err)
		}
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
