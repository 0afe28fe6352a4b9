package hashtag

import (
	"strings"
	"testing"

	"millrace/internal/kv"
)

func TestDeadLetterAdvice(t *testing.T) {
	const none = "give both names the same {tag}"
	for _, c := range [][3]string{
		{"orders", "{orders}:dead", ""},
		{"{shop}:orders", "{shop}:dead", ""},
		{"orders", "orders:dead", "use {orders}:dead"},
		{"orders", "dlq:orders", "use dlq:{orders}"},
		{"orders", "dead", "use {orders}:dead"},
		{"t", "letters", "use {t}:letters"},
		{"eu:orders", "eu:orders-dead", "use {eu:orders}-dead"},
		{"{shop}:orders", "orders:dead", "use {shop}:orders:dead"},
		{"{shop}:orders", "{orders}:dead", "use {shop}:orders:dead"},
		{"{shop}:orders", "{{shop}:orders}:dead", "use {shop}:orders:dead"},
		{"{shop}:orders", "shop:orders", "use {shop}:orders:dead"},
		{"orders:{eu}", "orders:eu:dead", "use orders:{eu}:dead"},
		{"a}b", "dead", none},
		{"", "dead", none},
		{"a\r\nb", "dead", none},
		{strings.Repeat("k", 1024), "dead", none},
	} {
		if _, got, _ := strings.Cut(DeadLetterAdvice(c[0], c[1]), ": "); got != c[2] {
			t.Errorf("%q for %q: %q, not %q", c[1], c[0], got, c[2])
		}
	}
}

func FuzzDeadLetterAdvice(f *testing.F) {
	f.Add("{a}b", "{{a}b}:dead")
	f.Fuzz(func(t *testing.T, key, dead string) {
		advice := DeadLetterAdvice(key, dead)
		_, name, named := strings.Cut(advice, ": use ")
		if strings.ContainsAny(advice, "\r\n") || named && (name == key || kv.Slot([]byte(name)) != kv.Slot([]byte(key))) {
			t.Errorf("%q for %q: %q", dead, key, advice)
		}
	})
}
