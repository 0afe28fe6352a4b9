package node

import (
	"fmt"
	"strings"
	"testing"
)

func TestKeySizes(t *testing.T) {
	_, client := consoleNode(t, func(*Config) {})
	ask := func(line string) string { // the reply, or the error
		var argv []any
		for word := range strings.FieldsSeq(line) {
			argv = append(argv, word)
		}
		return fmt.Sprint(client.Do(t.Context(), argv...).Result())
	}
	ask("RPUSH jobs a b c")
	for line, want := range map[string]string{
		"0":                                    `"key":"jobs","type":"list"`,
		"0 DB 1":                               `{"rows":[],"totals":[],"missing":[],"cursor":"0"}`,
		"0 MATCH job":                          `"rows":[]`,
		"0 DB 16":                              "ERR DB index is out of range",
		"0 MATCH":                              `ERR syntax error: "MATCH" needs a value`,
		"xyz":                                  "ERR invalid cursor",
		"01":                                   "ERR invalid cursor",
		"ffff":                                 "ERR invalid cursor",
		"0000 DB 1":                            "ERR invalid cursor",
		"0 MATCH " + strings.Repeat("*", 1025): "ERR MATCH takes",
	} {
		if got := ask("MILLRACE KEYSIZES " + line); !strings.Contains(got, want) {
			t.Errorf("%.20s: %s, want %s", line, got, want)
		}
	}

	// The rows and the cursor have the names of all keys, so the right to read some keys is not enough.
	ask("ACL SETUSER reader on >secret ~* +@read")
	if got := ask("ACL DRYRUN reader MILLRACE KEYSIZES 0"); !strings.Contains(got, "no permissions") {
		t.Errorf("a reader: %s", got)
	}
}
