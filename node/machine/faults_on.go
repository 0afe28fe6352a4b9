//go:build faults

package machine

import (
	"bytes"
	"fmt"
	"os"

	"millrace/internal/kv"
	"millrace/resp"
	"millrace/shard"
)

// withFaults returns a state machine that fails at writes to some keys:
//
//	fault:exit       the process ends
//	fault:panic      the machine panics
//	fault:panic:PID  the same, in this process only
//	fault:skip:PID   this process leaves the write out
func withFaults(m streamMachine) shard.Machine { return brittleMachine{m} }

type brittleMachine struct{ streamMachine }

func (m brittleMachine) Apply(b kv.Batch, nowMS int64, cmds [][][]byte) ([]resp.Value, *resp.Value, error) {
	for _, argv := range cmds {
		if len(argv) < 2 || !bytes.HasPrefix(argv[1], []byte("fault:")) {
			continue
		}
		switch string(argv[1]) {
		case fmt.Sprint("fault:skip:", os.Getpid()):
			return make([]resp.Value, len(cmds)), nil, nil
		case "fault:panic", fmt.Sprint("fault:panic:", os.Getpid()):
			panic("a record with fault:panic")
		case "fault:exit":
			os.Exit(3)
		}
	}
	return m.streamMachine.Apply(b, nowMS, cmds)
}
