package admin

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// Each typed value becomes a word that every release reads, or is refused.
func TestOptionValues(t *testing.T) {
	options := slices.Concat(RetentionOptions, RetryOptions)
	for typed, want := range map[string]string{
		"max-age=30d": "30d", "max-age=1w": "7d", "max-age=1h30m": "90m", "max-age= 1.5h ": "90m", "max-age=1.5s": "1500ms", "max-age=Off": off, "max-age=": byDefault,
		"max-age=6M": "", "max-age=30": "", "max-age=0": "", "max-age=-1d": "", "max-age=3651d": "", "max-age=1.0005s": "",
		"max-size=256MiB": "256mb", "max-size=1G": "1000000000", "max-size=1gb": "1gb", "max-size=1.5 GiB": "1536mb", "max-size=4096": "4kb", "max-size=1k": "",
		"max-entries=0": "0", "max-entries=1,000": "1000", "max-entries=1,5": "", "max-entries=1.000": "", "max-entries=-1": "", "max-entries=9223372036854775808": "",
		"refs=Acked": acked, "refs=off": "", "compact=item": "item", `compact="a b "`: "a b ", "compact=": off, `compact=""`: "",
		"backoff=0, 1m30s,1w": "0ms,90s,7d", "backoff=1s,": "", "backoff=" + strings.Repeat("1s,", 32) + "1s": "",
		"ack-timeout=99ms": "", "max-deliveries=0": "", "paused=on": "YES", "paused=false": "NO", "paused=maybe": "",
	} {
		name, value, _ := strings.Cut(typed, "=")
		words, err := optionWords(options, Values{name: value})
		if want == "" && (err == nil || !strings.HasPrefix(err.Error(), name+": ")) || want != "" && (err != nil || words[1] != want) {
			t.Errorf("%s: %q, %v", typed, words, err)
		}
	}
}

// A form shows the present values, and sends them back. That must change nothing.
func FuzzValuesComeBack(f *testing.F) {
	for _, s := range []string{"1h30m", "1.5 GiB", "1,000", "1s, 5s", "acked", "off", "yes", `"a\nb"`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, typed string) {
		for _, o := range slices.Concat(LimitOptions, RetryOptions) {
			words, err := optionWords([]Option{o}, Values{o.Name: typed})
			if err != nil || strings.EqualFold(words[1], off) && words[1] != off { // a node takes a stream called off for OFF
				continue
			}
			rule, retry := newRule("*", words), Retry{}
			retry.set(words[0], words[1])
			shown := rule.Values()
			maps.Copy(shown, retry.Values())
			if again, err := optionWords([]Option{o}, shown); err != nil || !slices.Equal(again, words) {
				t.Errorf("%q is %q, is shown as %q, and comes back as %q, %v", typed, words, shown[o.Name], again, err)
			}
		}
	})
}

func TestStoredRulesKeepTheirMeaning(t *testing.T) {
	rules := parseRules(`"log:*" trim-maxage 6M;; job:*  TRIM-MAXBYTES 1M TRIM-MAXAGE OFF`)
	if got, want := formatRules(rules), `\"log:*" trim-maxage 6m; job:* TRIM-MAXBYTES 1M TRIM-MAXAGE OFF`; got != want {
		t.Errorf("the rules are written as %s, not %s", got, want)
	}
	if rules[0].MaxAgeMS != 360_000 || rules[1].MaxBytes != 1_000_000 || ruleFor(rules, "log:a") != nil {
		t.Errorf("the rules are read as %+v", rules)
	}
}

func TestLossText(t *testing.T) {
	for want, l := range map[string]loss{
		"nothing": {}, "none of 1 entry": {of: 1}, "3 of 5 entries": {3, 3, 5, false}, "about 3 of 5 entries": {3, 3, 5, true},
		"up to 3 of 5 entries": {0, 3, 5, false}, "between 10,000 and 40,000 of 50,000 entries": {10_000, 40_000, 50_000, false},
	} {
		if l.String() != want {
			t.Errorf("%q, not %q", l, want)
		}
	}
}
