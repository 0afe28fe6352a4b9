package ownerror

import (
	"fmt"
	"hash/crc32"
	"testing"
)

func TestOf(t *testing.T) {
	for text, want := range map[string]Kind{
		"ERR syntax error": None, "WRONGTYPE Operation": None, "ERR": None, "": None, "FULLY booked": None,
		"EXECABORT Transaction discarded because of previous errors.":     None,
		"EXECABORT Transaction discarded because of: NOPERM no":           None,
		"ERR unknown command 'frob', with args beginning with: ":          None,
		"ERR unknown command 'sort' (Millrace sorts only in sorted sets)": Missing,
		"ERR unknown command 'JSON.SET'":                                  Missing,
		"ERR Unknown Redis command called from script: 'frob'":            None,
		"ERR This Redis command is not allowed from script: 'multi'":      None,
		"ERR This Redis command is not allowed from script: 'SELECT'":     Missing,
		"ERR FLUSHDB is not allowed: it removes all data":                 Missing,
		"ERR 'pfadd' needs feature level 5, and the cluster is at 4":      Missing,
		"ERR The command has more than 17 MiB":                            Limit,
		"EXECABORT Transaction discarded because it needs more than":      Limit,
		ScriptUndone + "the command adds more than 100000 elements":       Limit,
		ScriptUndone + "Unknown Redis command called from script: 'sort'": Missing,
		ExecUndone + "FULL The stream holds":                              Closed,
		ExecUndone + "string exceeds maximum allowed size":                Limit,
		"NOSPACE The disks":               Space,
		"OVERLOADED Too much is waiting.": Overload,
	} {
		if got := Of([]byte(text)); got != want {
			t.Errorf("%q is of the kind %v, want %v", text, got, want)
		}
	}
}

// The lists decide what replicas undo. They are released with level 5, so before they change, Of needs the level of the record.
func TestListsArePinned(t *testing.T) {
	if sum := crc32.ChecksumIEEE(fmt.Append(nil, words, limits, missing, foreign, notInScripts, namingCommand, inLua)); sum != 0xaf8fd336 {
		t.Errorf("the lists have changed: their sum is %#x", sum)
	}
}
