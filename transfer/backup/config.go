package backup

import (
	"context"
	"slices"
	"time"

	"millrace/node/placement"
)

// Users and settings are in the cluster map, and not in the records of the shards. So a segment has a new copy of the map if
// they have changed, with the time of the first change:
//
//	12:00:00  segment 1
//	12:00:03  ACL DELUSER leaver
//	12:00:10  segment 2, with a map that counts since 12:00:03
//
// A moment from 12:00:03 on also gets the further changes of segment 2. That errs to the safe side: a revoked password never comes back.

// Config is the cluster map after a change of its users or settings. Release 1.2 ignores it.
type Config struct {
	Map Piece `json:"map"`
	// Since is the time of the change. If it is zero, the map counts for all of its segment.
	Since time.Time `json:"since,omitzero"`
}

// configChange says when a node has learned of a change of users or settings.
type configChange struct {
	version uint64 // of the map
	atMS    int64  // zero: not known
}

// changedAfter returns the time of the first change after a version of the map, or zero if that is not known.
func (o overview) changedAfter(version uint64) time.Time {
	i := slices.IndexFunc(o.changes, func(c configChange) bool { return c.version > version })
	if i < 0 {
		return time.Time{}
	}
	atMS := o.changes[i].atMS
	if atMS == 0 || atMS > o.nowMS { // the latter: the node's clock was set back
		return time.Time{}
	}
	return time.UnixMilli(atMS).UTC()
}

// copyConfig writes the map of cluster into dir, if its users or settings have changed by the time until. Otherwise it returns nil.
func (b *run) copyConfig(ctx context.Context, dir string, cluster overview, until time.Time) (*Config, error) {
	nodeLags := cluster.Version <= b.config.Version
	if nodeLags || placement.SameConfig(cluster.Map, b.config) {
		return nil, nil
	}
	since := cluster.changedAfter(b.config.Version)
	if since.After(until) { // a segment that is tried again leaves the change to the next one
		return nil, nil
	}
	piece, err := b.putPiece(ctx, dir, cluster.encoded)
	return &Config{Map: piece, Since: since}, err
}

// config returns the last change of users or settings between the backup and p, or nil.
func (p *Point) config() *Config {
	for _, s := range slices.Backward(p.segments) {
		if s.Config != nil && !s.Config.Since.After(p.Time) {
			return s.Config
		}
	}
	return nil
}
