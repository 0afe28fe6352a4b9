package router

import (
	"millrace/command"
	"millrace/internal/format/partition"
	"millrace/stream"
)

// coldKeys returns the keys of which the commands of a write may need cold entries. XADD and XACK never do, so
// producers and consumers keep their pipelines full.
func coldKeys(cmds [][][]byte) (keys [][]byte) {
	for _, argv := range cmds {
		argv = partition.Inner(argv)
		if command.IsWord(argv[0], "XACK") || len(cmds) == 1 && command.IsWord(argv[0], "XADD") {
			continue
		}
		if cmd, refusal := stream.Lookup(argv); cmd != nil && refusal == nil {
			for _, k := range cmd.KeyIndexes(argv) {
				keys = append(keys, argv[k])
			}
		}
	}
	return keys
}
