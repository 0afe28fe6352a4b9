package placement

// The configuration of a cluster is the part of its map that does not depend on nodes, shards or a bucket: the users, the
// settings, and the feature level that these may need.

// SameConfig reports whether two maps of one cluster have the same configuration.
func SameConfig(a, b *Map) bool {
	sameLevel := a.Level == b.Level && a.AutoFinalize == b.AutoFinalize
	return sameLevel && a.UsersVersion == b.UsersVersion && a.Settings == b.Settings
}

// WithConfig returns a copy of m that has the configuration and the version of a later map of the same cluster.
func WithConfig(m, later *Map) *Map {
	c := later.Clone()
	earlier := m.Clone()
	c.Nodes = earlier.Nodes
	c.Shards = earlier.Shards
	c.Ended = earlier.Ended
	c.NextShard = earlier.NextShard
	c.Tier = earlier.Tier
	return c
}
