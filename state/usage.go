package state

import (
	"slices"

	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/keyspace"
	"millrace/internal/kv"
	"millrace/internal/protocol/command"
	"millrace/state/pop"
	"millrace/state/script"
)

// This file tells the node which scripts, keys and databases make the load of a shard. No result depends on it.

// maxSampled bounds the commands of a sampled EXEC whose keys are counted.
const maxSampled = 16

// CountScripts makes s count the work of scripts in o. It must be called before s is used.
func (s *State) CountScripts(o script.Observer) { s.scripts.Observe(o) }

// SetProposed says whether this replica has proposed the record whose calls are applied next.
func (s *State) SetProposed(yes bool) {
	s.proposed = yes
	s.scripts.SetProposed(yes)
}

// OnDatabase makes s call use for each numbered database that has keys in stored, and later for each write to one.
// It must be called before s is used.
func (s *State) OnDatabase(stored kv.Reader, use func(database.Number)) {
	s.useDatabase = use
	tx := keyspace.Tx{KV: stored, FirstSlot: s.firstSlot, LastSlot: s.lastSlot}
	counts, _ := tx.KeyCounts() // the shard will report a state that cannot be read
	for db := database.Number(1); db < database.Count; db++ {
		if counts[db].Keys > 0 {
			use(db)
		}
	}
}

// CountKeys makes s pass the keys of sampled calls to count, which must not keep them. It must be called before s is used.
func (s *State) CountKeys(count func(key []byte, calls int)) {
	s.keys = &keyspace.KeySampler{Count: count}
}

// Sampled counts the first key of each command of a call that stands for so many calls. A pop or a stream read with several
// keys is counted when it runs instead; see keyspace.Tx.Served. Sampled may run beside the owner of s.
func (s *State) Sampled(cmds [][][]byte, calls int) {
	if s.keys == nil {
		return
	}
	for _, argv := range cmds[:min(len(cmds), maxSampled)] {
		first := s.Key(argv)
		if first == nil || !fromClient(argv) {
			continue
		}
		if !choosesKey(partition.Inner(argv)) {
			s.keys.Count(first, calls)
		}
	}
}

// choosesKey reports whether a valid command is a pop or a stream read that any of several keys may serve.
func choosesKey(argv [][]byte) bool {
	c, _ := Lookup(argv)
	if slices.Contains(pop.Commands, c) {
		return pop.Sources(c, argv) > 1
	}
	return c.Is(command.Blocking) && len(c.KeyIndexes(argv)) > 1
}

// fromClient reports whether a valid command is a client's, unlike those of the census, for example. Scripts and
// blocking pops travel as internal commands.
func fromClient(argv [][]byte) bool {
	c, _ := Lookup(partition.Inner(argv))
	return !c.Is(command.Internal) || c.Is(command.Blocking) || c.Group == keyspace.ScriptGroup
}
