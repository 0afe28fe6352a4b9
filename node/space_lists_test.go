package node

import (
	"bytes"
	"testing"

	"millrace/internal/protocol/call"
)

// Workers must be able to drain the lists that have filled a disk.
func TestRoomForLists(t *testing.T) {
	for line, want := range map[string]bool{
		"LPUSH l a": true, "RPUSHX l a": true, "LSET l 0 a": true, "LINSERT l AFTER a b": true,
		"LPOP l": false, "LREM l 0 a": false, "LTRIM l 0 1": false, "RPOPLPUSH l m": false, "LMOVE l m LEFT LEFT": false,
	} {
		if got := grows(&call.Call{Cmds: [][][]byte{bytes.Fields([]byte(line))}}, true); got != want {
			t.Errorf("%s needs room: %v", line, got)
		}
	}
}
