package data

import (
	"strings"
	"testing"

	"millrace/cmd/millrace/internal/clitest"
	"millrace/resp"
)

func TestPlaceIsEchoed(t *testing.T) {
	addr := clitest.ClientPort(t, "", func(words string) resp.Value {
		if words == "XINFO STREAM s" { // a time is a place only where IDs are times
			return resp.Array(resp.BulkString("last-generated-id"), resp.BulkString("1700000000000-0"))
		}
		return resp.OK
	})
	for typed, want := range map[string][2]string{
		"2026-01-02 03:04:05":       {"is 2026-01-02 03:04:05", "1767323044999-9223372036854775807"},
		"2026-01-02T05:04:05+02:00": {"is 2026-01-02 03:04:05", "1767323044999-9223372036854775807"},
		"1w":                        {" UTC\n", "-9223372036854775807"},
		"1767323045000-1":           {"", "1767323045000-1"},
		"start":                     {"", "0-0"},
	} {
		code, out, stderr := execute(t, "group", "create", "s", "g", "--dry-run", "--addr", addr, "--from", typed)
		if code != 0 || !strings.Contains(stderr, want[0]) || (stderr == "") != (want[0] == "") || !strings.Contains(out, want[1]) {
			t.Errorf("%s: code %d, %q, %q", typed, code, out, stderr)
		}
	}
}
