package subcommand

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"millrace/internal/protocol/call"
)

// The first word of an operation's error says whether it was done, and whether to try again.
func TestOperatedErrors(t *testing.T) {
	for _, tc := range []struct {
		err  error
		word string
	}{
		{call.ErrInDoubt, "INDOUBT "},
		{call.ErrTimeout, "TRYAGAIN "},
		{call.ErrNotSent, "CLUSTERDOWN "},
		{&call.NotLeader{}, "CLUSTERDOWN "},
		{errors.New("refused"), "ERR "},
	} {
		if v := Reply(nil, fmt.Errorf("shard 1: %w", tc.err)); !v.IsErr() || !strings.HasPrefix(string(v.Str), tc.word) {
			t.Errorf("%v: the reply is %q, want %s", tc.err, v.Str, tc.word)
		}
	}
}
