package router

import (
	"sync/atomic"
	"testing"
)

// A command of the next level is refused until the upgrade is finalised, in a transaction too.
func TestCommandOfTheNextLevel(t *testing.T) { onFakeClock(t, testCommandOfTheNextLevel) }

func testCommandOfTheNextLevel(t *testing.T) {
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

// A node that has just joined knows no level yet. Its clients get a refusal that they repeat, and no advice to upgrade.
func TestLevelNotKnownYet(t *testing.T) { onFakeClock(t, testLevelNotKnownYet) }

func testLevelNotKnownYet(t *testing.T) {
	var active atomic.Uint32
	g := newRig(t, 2, func(c *Config) { c.Level = func() uint8 { return uint8(active.Load()) } })
	c := g.dial()
	a, b := "XADD "+g.cl.key(0, 0)+" 1-1 f v", "XADD "+g.cl.key(1, 0)+" 1-1 f v"
	c.want("XPART SCALE orders 8", "-"+textNoSlot)
	c.wantExec("-"+textNoSlot, a, b)
	active.Store(3)
	c.wantExec(`["1-1", "1-1"]`, a, b)
}
