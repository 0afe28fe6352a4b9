package placement

import "millrace/node/internal/locality"

// AtHome reports whether node id is within the setting leader-locality. Without the setting, every node is.
func AtHome(m *Map, id string) bool {
	n := m.Node(id)
	return n != nil && locality.Within(n.Locality, m.Settings.LeaderLocality)
}
