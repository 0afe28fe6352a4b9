package state_test

import (
	"testing"

	"millrace/internal/base/level"
	"millrace/state/statetest"
	"millrace/stream/rdb"
)

// A command can make a value that is longer than its own arguments. Older nodes refuse that beyond 4 MiB.
func TestLongValuesNeedLevel4(t *testing.T) {
	long := make([]byte, 4<<20+1)
	for _, l := range []uint8{level.Three, level.Four} {
		r := statetest.NewRig(t)
		r.State.SetLevel(l)
		r.Run(statetest.Argv("SETRANGE", "full", "4194303", "x"))
		for _, argv := range [][][]byte{
			statetest.Argv("APPEND", "full", "x"),
			statetest.Argv("SETRANGE", "a", "4194304", "x"),
			statetest.Argv("BITFIELD", "b", "SET", "u8", "#4194304", "1"),
			statetest.Argv("RESTORE", "c", "0", string(rdb.EncodeString(long))),
			statetest.Argv("RESTORE", "d", "0", string(rdb.EncodeList([][]byte{long}))),
		} {
			if v := r.Run(argv); v.IsErr() != (l == level.Three) {
				t.Errorf("%s at level %d: %s", argv[0], l, v.Str)
			}
		}
	}
}
