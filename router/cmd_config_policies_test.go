package router

import (
	"slices"
	"strings"
	"testing"

	"millrace/internal/base/level"
	"millrace/resp"
)

func TestConfigSetIfPolicies(t *testing.T) { onFakeClock(t, testConfigSetIfPolicies) }

func testConfigSetIfPolicies(t *testing.T) {
	replace := func(c *client, old, text, want string) {
		t.Helper()
		c.raw(resp.AppendCommand(nil, slices.Concat(argvOf("CONFIG SET stream-policies"), [][]byte{[]byte(text), []byte(ifPolicies), []byte(old)})...))
		if got := c.recv(); !strings.Contains(got, want) {
			t.Errorf("%q in place of %q: got %s, want %s", text, old, got, want)
		}
	}
	c := newRig(t, 3, nil).dial()
	replace(c, "", "* TRIM-MAXLEN 7", "+OK")
	replace(c, "", "* TRIM-MAXLEN 1", textPoliciesChanged)
	replace(c, "* TRIM-MAXLEN 7", "* TRIM-MAXLEN x", "CONFIG SET failed")
	replace(c, "* TRIM-MAXLEN 7", "* TRIM-MAXLEN 8", "+OK")
	for key := range strings.FieldsSeq("a b c d e f") { // of all shards
		c.want("XADD "+key+" 1-0 f v", `"1-0"`)
		if got := c.do("XINFO STREAM " + key + " POLICY"); !strings.Contains(got, `"trim-maxlen", :8,`) {
			t.Errorf("%s has %s", key, got)
		}
	}

	old := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return level.Three } }).dial()
	replace(old, "", "* TRIM-MAXLEN 7", "'if-stream-policies' needs feature level 4")
}
