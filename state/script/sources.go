package script

import (
	"millrace/internal/keyspace"
	"millrace/internal/lang/lua"
)

// A framework runs the same few scripts for each job, and they have tens of kilobytes. So the compileCache also remembers which
// of its scripts the state has under which SHA-1. Then an EVALSHA need not read, copy or hash the source.

// source is a script that the state is known to have.
type source struct {
	text        []byte
	script      *lua.Script
	pinnedUntil uint64 // it is known to be among the pins while compileCache.unpinned is below this
}

// remember notes that the state has a script that get has just returned.
func (c *compileCache) remember(sha digest, text []byte, script *lua.Script) {
	if c.bySHA == nil {
		c.bySHA = make(map[digest]*source)
	}
	c.bySHA[sha] = &source{text: text, script: script}
}

// ForgetSources drops what s knows about the stored scripts, because some may be gone.
func (s *State) ForgetSources() { s.compiled.bySHA = nil }

// step is stepScript for a remembered script in a metered call.
func (src *source) step(tx *keyspace.Tx, sha digest) error {
	c := &stateOf(tx).compiled
	if c.unpinned < src.pinnedUntil {
		return tx.StepRead(len(src.text))
	}
	err := stepScript(tx, sha, src.text)
	if c.isPinned(src.text) {
		src.pinnedUntil = c.unpinned + 1
	}
	return err
}
