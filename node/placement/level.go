package placement

import (
	"errors"
	"fmt"
	"strconv"

	"millrace/internal/base/level"
)

// ErrNoNewLevel is returned by LevelBlocker if no node serves the next level.
var ErrNoNewLevel = errors.New("no node has a version with a new feature level, so there is nothing to finalize")

// LevelBlocker returns the reason why the active level cannot be raised by one: a node that
// does not serve the next level, or ErrNoNewLevel. It returns nil if all nodes serve it.
func (m *Map) LevelBlocker() error {
	var old *Node
	newer := false
	for i := range m.Nodes {
		switch n := &m.Nodes[i]; {
		case n.State == Removed:
		case n.Levels.Max > m.Level:
			newer = true
		case old == nil:
			old = n
		}
	}
	switch {
	case old == nil:
		return nil
	case !newer:
		return ErrNoNewLevel
	}
	return fmt.Errorf("node %.8s runs %s, which serves level %v: upgrade it first, or let it leave the cluster", old.ID, old.Release, old.Levels)
}

// MixedReleases returns an error that names two nodes with different versions of Millrace, or nil if
// all nodes have the same.
func (m *Map) MixedReleases() error {
	var first *Node
	for i := range m.Nodes {
		switch n := &m.Nodes[i]; {
		case n.State == Removed:
		case first == nil:
			first = n
		case n.Release != first.Release:
			return fmt.Errorf("node %.8s runs %s, and node %.8s runs %s", first.ID, first.Release, n.ID, n.Release)
		}
	}
	return nil
}

// levelSet raises the active level by one. A repetition changes nothing.
func levelSet(m *Map, args []string) (*Map, error) {
	to := levelOf(args[0])
	switch {
	case to == m.Level && to != 0:
		return m, nil
	case to == 0 || to != m.Level+1:
		return refuse("the cluster is at level %d, so that %.40q cannot follow", m.Level, args[0])
	}
	if err := m.LevelBlocker(); err != nil {
		return refuse("%v", err)
	}
	m = m.next()
	m.Level, m.Release = to, args[1]
	return m, nil
}

// levelAuto sets whether the level rises by itself.
func levelAuto(m *Map, args []string) (*Map, error) {
	on, err := strconv.ParseBool(args[0])
	if err != nil {
		return refuse("%.40q is neither 0 nor 1", args[0])
	}
	if on == m.AutoFinalize {
		return m, nil
	}
	m = m.next()
	m.AutoFinalize = on
	return m, nil
}

// levelOf returns the level in word, or 0, which is none.
func levelOf(word string) uint8 {
	n, _ := strconv.ParseUint(word, 10, 8)
	return uint8(n)
}

// checkServed returns an error if this version does not know the bytes of m's level. Its replica
// of the meta group must then halt before it writes them.
func (m *Map) checkServed() error {
	if m.Level <= level.Served.Max {
		return nil
	}
	return level.Check("the cluster", m.Level, m.Release)
}
