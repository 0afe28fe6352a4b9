package zones

import (
	"context"
	"errors"
	"slices"
	"testing"

	"millrace/internal/lang/cron"
	"millrace/internal/protocol/call"
	"millrace/resp"
)

// outdated returns a reply of _OUTDATED. Each schedule is its key and its zone, and next is the position of the next page.
func outdated(next string, schedules ...[2]string) resp.Value {
	var rows []resp.Value
	for _, s := range schedules {
		rows = append(rows, resp.Array(resp.BulkString(s[0]), resp.BulkString("daily"), resp.BulkString(s[1])))
	}
	return resp.Array(resp.BulkString(next), resp.BulkString(""), resp.Array(rows...))
}

func TestCorrectShard(t *testing.T) {
	rules := cron.Rules()
	if rules == "" {
		t.Skip("the zone files of this machine do not name their version")
	}
	const berlin = "Europe/Berlin"
	pages := map[string]resp.Value{
		"":       outdated("second", [2]string{"a", berlin}, [2]string{"unknown", "Nowhere/Town"}, [2]string{"changed", berlin}),
		"second": outdated("", [2]string{"b", "Asia/Tokyo"}),
	}
	errUnled := errors.New("no leader")
	for _, tc := range []struct {
		name, rules string
		failure     error // of each write
		written     []string
		corrected   int64
	}{
		{"neither an unknown zone nor a changed key holds up the others", rules, nil, []string{"a", "changed", "b"}, 2},
		{"the zone files have changed since the search began", "1999a", nil, nil, 0},
		{"a write fails", rules, errUnled, []string{"a"}, 0},
	} {
		var written []string
		read := func(_ context.Context, _ uint32, argv ...string) (resp.Value, error) { return pages[argv[2]], nil }
		write := func(_ context.Context, _ uint32, _ call.Kind, argv ...[]byte) (resp.Value, error) {
			key := string(argv[1])
			written = append(written, key)
			if times, err := cron.Decode(argv[3]); err != nil || times.Rules != rules {
				t.Errorf("%s: the offsets of %s are not those of the rules %s: %v", tc.name, key, rules, err)
			}
			switch {
			case tc.failure != nil:
				return resp.Value{}, tc.failure
			case key == "changed":
				return resp.Err("WRONGTYPE"), errors.New("WRONGTYPE")
			}
			return resp.Int(1), nil
		}
		corrected, _, err := Corrector{Shards: Shards{ReadReplica: read, Do: write}}.correctShard(t.Context(), 1, tc.rules)
		if corrected != tc.corrected || !errors.Is(err, tc.failure) || !slices.Equal(written, tc.written) {
			t.Errorf("%s: %d corrected, writes to %q, %v", tc.name, corrected, written, err)
		}
	}
}
