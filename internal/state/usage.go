package state

import (
	"slices"

	"millrace/command"
	"millrace/internal/format/database"
	"millrace/internal/format/partition"
	"millrace/internal/state/keyspace"
	"millrace/internal/state/pop"
	"millrace/internal/state/script"
	"millrace/kv"
)

// This file tells the node which scripts, keys and databases make the load of a shard. No result depends on it.

// maxSampled bounds the commands of a sampled EXEC whose keys are counted.
const maxSampled = 16

// maxSampledKeys bounds the keys of a sampled pop that are counted. Celery names four for each queue.
const maxSampledKeys = 64

// CountScripts makes s count the work of scripts in o. It must be called before s is used.
func (s *State) CountScripts(o script.Observer) { s.scripts.Observe(o) }

// SetProposed says whether this replica has proposed the record whose calls are applied next.
func (s *State) SetProposed(yes bool) { s.scripts.SetProposed(yes) }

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
func (s *State) CountKeys(count func(key []byte, calls int)) { s.countKey = count }

// Sampled counts the first key of each command of a call that stands for so many calls. A pop or a blocking read counts
// for each of its keys, because it is not known yet which one will serve it. Sampled may run beside the owner of s.
func (s *State) Sampled(cmds [][][]byte, calls int) {
	if s.countKey == nil {
		return
	}
	for _, argv := range cmds[:min(len(cmds), maxSampled)] {
		first := s.Key(argv)
		if first == nil || !fromClient(argv) {
			continue
		}
		argv = partition.Inner(argv)
		c, _ := Lookup(argv)
		if choosesKey := c.Is(command.Blocking) || slices.Contains(pop.Commands, c); !choosesKey {
			s.countKey(first, calls)
			continue
		}
		keys := c.KeyIndexes(argv)
		for _, at := range keys[:min(len(keys), maxSampledKeys)] {
			s.countKey(argv[at], calls)
		}
	}
}

// fromClient reports whether a valid command is a client's, unlike those of the census, for example. Scripts and
// blocking pops travel as internal commands.
func fromClient(argv [][]byte) bool {
	c, _ := Lookup(partition.Inner(argv))
	return !c.Is(command.Internal) || c.Is(command.Blocking) || c.Group == keyspace.ScriptGroup
}
