package migrate

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestOncePerKey(t *testing.T) {
	var visited []string
	var visit func(string) error
	visit = oncePerKey(func(key string) error {
		visited = append(visited, key)
		return visit(key) // as a second worker would, while the first one is busy
	})
	for key := range strings.FieldsSeq("a b a c b") {
		if err := visit(key); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(visited, []string{"a", "b", "c"}) {
		t.Error(visited)
	}
}

func TestEnding(t *testing.T) {
	now := time.Now().UnixMilli()
	for f, want := range map[facts]bool{
		{kind: "none"}:                                   true,
		{kind: "string"}:                                 false,
		{kind: "string", expireAtMS: now - 1}:            true,
		{kind: "string", expireAtMS: now + ttlSlackMS/2}: true,
		{kind: "string", expireAtMS: now + 3_600_000}:    false,
	} {
		if f.ending() != want {
			t.Errorf("%+v: not %v", f, want)
		}
	}
}
