package router

import (
	"sync/atomic"
	"testing"
)

// A command of the next level is refused until the upgrade is finalised, in a transaction too.
func TestCommandOfTheNextLevel(t *testing.T) {
	var active atomic.Uint32
	g := newRig(t, 1, func(c *Config) { c.Level = func() uint8 { return uint8(active.Load()) } })
	echo, _ := g.r.table.Lookup([][]byte{[]byte("ECHO"), nil})
	echo.Level = 3
	defer func() { echo.Level = 0 }()
	active.Store(2)
	const refusal = "-ERR 'echo' needs feature level 3, and the cluster is at 2: see millrace cluster upgrade"
	c := g.dial()
	c.want("ECHO a", refusal)
	c.want("MULTI", "+OK")
	c.want("ECHO a", refusal)
	c.want("DISCARD", "+OK")
	active.Store(3)
	c.want("ECHO a", `"a"`)
}
