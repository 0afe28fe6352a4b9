package stream

import (
	"testing"

	"millrace/internal/protocol/command"
	"millrace/stream/internal/groups"
)

func TestBlockingCommandsAreBlocked(t *testing.T) {
	for _, c := range Type.Commands {
		if c.Is(command.Blocking) != groups.Blocks(c) {
			t.Errorf("%s is blocking and has no Blocked, or the reverse", c.Name)
		}
	}
}
