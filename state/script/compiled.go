package script

import (
	"millrace/internal/lang/lua"
	"millrace/resp"
)

// compileCache saves a replica from compiling a script for each run. Its key is the whole source. Replicas have different scripts
// in it, so no cost depends on them, and it outlives keyspace.Store.Reset.
//
// Only the pins are the same on all replicas: the scripts that the present record has run. They are not evicted.
type compileCache struct {
	bySource map[string]compiled
	bytes    int                // of the sources, with compiledOverhead for each
	bySHA    map[digest]*source // some of them; see sources.go

	pins        map[string]struct{}
	unpinned    uint64 // calls of unpin so far
	pinnedBytes int    // counted like bytes
}

// compiled is a script, or the refusal of its source.
type compiled struct {
	source  string
	script  *lua.Script
	refusal *resp.Value
}

const (
	compiledOverhead = 512
	// maxCompiledBytes bounds the sources in the cache. A compiled script takes up to 75 times as much memory.
	maxCompiledBytes = 1 << 20
)

// get returns the compiled script, or the refusal of its source.
func (c *compileCache) get(source []byte) (*lua.Script, *resp.Value) {
	if e, ok := c.bySource[string(source)]; ok {
		return e.script, e.refusal
	}
	script, err := lua.Compile(source)
	var refusal *resp.Value
	if err != nil {
		refusal = new(resp.Err(err.Error()))
	}
	if len(source) <= lua.MaxScriptBytes {
		c.add(compiled{string(source), script, refusal})
	}
	return script, refusal
}

func (c *compileCache) add(e compiled) {
	if c.bySource == nil {
		c.bySource = make(map[string]compiled)
	}
	c.bytes += len(e.source) + compiledOverhead
	for old := range c.bySource { // in any order
		if c.bytes <= maxCompiledBytes {
			break
		}
		if _, pinned := c.pins[old]; !pinned {
			delete(c.bySource, old)
			c.bytes -= len(old) + compiledOverhead
			c.bySHA = nil
		}
	}
	c.bySource[e.source] = e
}

func (c *compileCache) isPinned(source []byte) bool {
	_, pinned := c.pins[string(source)]
	return pinned
}

// pin keeps a script in the cache until unpin. It reports false if the pinned ones leave no room for it.
func (c *compileCache) pin(source []byte) bool {
	size := len(source) + compiledOverhead
	if c.pinnedBytes+size > maxCompiledBytes {
		return false
	}
	if c.pins == nil {
		c.pins = make(map[string]struct{})
	}
	e, cached := c.bySource[string(source)]
	if !cached {
		e.source = string(source)
	}
	c.pins[e.source] = struct{}{}
	c.pinnedBytes += size
	return true
}

func (c *compileCache) unpin() {
	if c.pinnedBytes > 0 {
		clear(c.pins)
		c.pinnedBytes = 0
	}
	c.unpinned++
}
