package test

import (
	"bytes"
	"strings"
	"testing"

	"millrace/resp"
	"millrace/state"
	"millrace/state/statetest"
)

// recordOf returns the words that the router puts into a record, or its refusal.
func recordOf(argv [][]byte) ([][]byte, *resp.Value) {
	c, _ := state.Lookup(argv)
	return c.Resolved(argv), c.Check(argv)
}

// TestPlainValues: a record has only forms that the releases read, and nothing but values is rewritten.
func TestPlainValues(t *testing.T) {
	for line, want := range map[string]string{
		"XCFGSET s TRIM-MAXAGE 30D FULL-BYTES 4M TRIM-MAXBYTES OFF COMPACT 6M": "",
		"XCFGSET s trim-maxage 1w FULL-BYTES 1.5GiB TRIM-MAXBYTES 1.5M":        "XCFGSET s trim-maxage 7d FULL-BYTES 1536mb TRIM-MAXBYTES 1500k",
		"XGROUP CFGSET s g BACKOFF 100,0.5s,1h30m PAUSED off FILTER true":      "XGROUP CFGSET s g BACKOFF 100,500ms,90m PAUSED NO FILTER true",
		"XADD s * DELAY 6M":                          "",
		"XADD s MAXLEN 5 7-0 DELAY 1w":               "",
		"XADD s IDMP DELAY 6M * AT 2026-05-01":       "",
		"XADD s IDMP * x DELAY 1.5s * DELAY 1w":      "XADD s IDMP * x DELAY 1500ms * DELAY 1w",
		"XADD s AT 1777636800 * f v":                 "",
		"XADD s AT 2026-05-01T12:00:00Z * f v":       "XADD s AT 1777636800000 * f v",
		"XNACK s DELAY FAIL IDS 1 1-0 DELAY 1.5m":    "XNACK s DELAY FAIL IDS 1 1-0 DELAY 90s",
		"XSCHED SET s n EVERY 1w * EVERY 6M":         "XSCHED SET s n EVERY 7d * EVERY 6M",
		"XSCHED SET s n EVERY 1s UNTIL @86400 * f v": "XSCHED SET s n EVERY 1s UNTIL 86400000 * f v",
	} {
		if want == "" {
			want = line
		}
		argv := bytes.Fields([]byte(line))
		record, refusal := recordOf(argv)
		if got := string(bytes.Join(record, []byte(" "))); got != want || refusal != nil || string(bytes.Join(argv, []byte(" "))) != line {
			t.Errorf("%s becomes %s, %v", line, got, refusal)
		}
	}
}

func TestPlainRates(t *testing.T) {
	for typed, want := range map[string]string{
		"100/s": "100/1s", "100/sec": "100/1s", "100/Second": "100/1s", "100 / 1s": "100/1s", " 100/ s ": "100/1s",
		"100/min": "100/1m", "100/h": "100/1h", "1,000/1.5 days": "1000/36h", "5/250ms": "5/250ms", "off": "off",
		"1,5/s": "", "100/": "", "/s": "", "-1/s": "", "100/0s": "", "100/ms": "", "100/month": "", "100/s/s": "", "100/3600": "",
	} {
		for _, line := range []string{"XGROUP CFGSET s g RATE", "XGROUP CREATE s g 0 MKSTREAM RATE"} {
			record, refusal := recordOf(statetest.Argv(append(strings.Fields(line), typed)...))
			if got := string(record[len(record)-1]); (refusal != nil) != (want == "") || refusal == nil && got != want {
				t.Errorf("%s %q becomes %q, %v", line, typed, got, refusal)
			}
		}
	}
}

var policyTexts = map[string]string{ // a refusal begins with "-"
	"log:*  TRIM-MAXAGE 30D ;it's\n TRIM-MAXLEN\n5\n FULL-BYTES 4M\n": "log:*  TRIM-MAXAGE 30D ;it's\n TRIM-MAXLEN\n5\n FULL-BYTES 4M\n",

	"\ufefflog:* TRIM-MAXAGE 30d":                                     "log:* TRIM-MAXAGE 30d",
	"\ufeff\r\n":                                                      "",
	`"log:*" TRIM-MAXAGE '30d'`:                                       "log:* TRIM-MAXAGE 30d",
	"\ufeff'log:*' TRIM-MAXAGE 1w":                                    "log:* TRIM-MAXAGE 7d",
	"“log:*” TRIM-MAXAGE 1h 30m":                                      "log:* TRIM-MAXAGE 90m",
	`"a TRIM-MAXLEN 1; b TRIM-MAXLEN 2"`:                              "a TRIM-MAXLEN 1; b TRIM-MAXLEN 2",
	`'"a"' TRIM-MAXLEN 1`:                                             `\"a" TRIM-MAXLEN 1`,
	"a FULL-BYTES 1.5 GiB TRIM-MAXLEN 1":                              "a FULL-BYTES 1536mb TRIM-MAXLEN 1",
	"a TRIM-MAXAGE 5000\nd TRIM-MAXLEN 2":                             "a TRIM-MAXAGE 5000; d TRIM-MAXLEN 2",
	"a TRIM-MAXLEN 1\r\n\r\nb TRIM-MAXLEN 2\r\n TRIM-REFS ACKED;\r\n": "a TRIM-MAXLEN 1; b TRIM-MAXLEN 2 TRIM-REFS ACKED",

	"a TRIM-MAXLEN 1\nb TRIM-MAXAGE 6M": `-rule 2: TRIM-MAXAGE: "6M" is ambiguous`,
	"a TRIM-MAXLEN 1 b TRIM-MAXLEN 2":   "-a semicolon or a line end separates rules",
	"a TRIM-MAXLEN 1\nTRIM-MAXLN 2":     "-rule 2",
	`"log:* TRIM-MAXLEN 1`:              "-does not close",
	`"log":* TRIM-MAXLEN 1`:             "-does not close",
	`"my log" TRIM-MAXLEN 1`:            "-write ? in its place",
	`"" TRIM-MAXLEN 1`:                  "-the pattern is empty",
}

func TestPlainPolicies(t *testing.T) {
	for text, want := range policyTexts {
		record, refusal := recordOf(statetest.Argv("_SETTING", "stream-policies", text))
		cause, refused := strings.CutPrefix(want, "-")
		if refused != (refusal != nil) || refused && !strings.Contains(string(refusal.Str), cause) || !refused && string(record[2]) != want {
			t.Errorf("%q becomes %q, %v; want %q", text, record[2], refusal, want)
		}
	}
}

// FuzzPlainPolicies: the text that CONFIG GET shows can be set again, and stays the same.
func FuzzPlainPolicies(f *testing.F) {
	for text := range policyTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		record, refusal := recordOf(statetest.Argv("_SETTING", "stream-policies", text))
		if refusal != nil {
			if bytes.ContainsAny(refusal.Str, "\r\n") {
				t.Fatalf("the refusal is %q", refusal.Str)
			}
			return
		}
		if again, refusal := recordOf(record); refusal != nil || !bytes.Equal(again[2], record[2]) {
			t.Fatalf("%q becomes %q, and then %q, %v", text, record[2], again[2], refusal)
		}
	})
}

// TestRecordsOfReleases applies records as the router of a release has made them. They keep their meaning at each level.
func TestRecordsOfReleases(t *testing.T) {
	for _, level := range []uint8{2, 3} {
		r := statetest.NewRig(t)
		r.State.SetLevel(level)
		r.Apply(statetest.Argv("_SETTING", "stream-policies", `"a" TRIM-MAXAGE 6M`))
		r.State.Reset() // so that the stored text is read
		for _, key := range []string{"a", `"a"`, "own"} {
			r.Run(statetest.Argv("XADD", key, "*", "f", "v"))
		}
		r.Apply(statetest.Argv("XCFGSET", "own", "TRIM-MAXAGE", "6M"))
		if reply := r.Apply(statetest.Argv("XCFGSET", "own", "TRIM-MAXAGE", "1w"))[0]; !reply.IsErr() {
			t.Errorf("level %d: a record with 1w answers %v", level, reply)
		}
		for key, want := range map[string]string{"a": "$-1", `"a"`: ":360000", "own": ":360000"} {
			if got := resp.Print(r.Run(statetest.Argv("XINFO", "STREAM", key, "POLICY")), 2); !strings.Contains(got, `"trim-maxage", `+want) {
				t.Errorf("level %d: %s has the policy %s", level, key, got)
			}
		}
	}
}
